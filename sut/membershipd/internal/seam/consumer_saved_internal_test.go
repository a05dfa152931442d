package seam

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A consumer has messages 1 to 5 pending, and its replica has lost messages 1 to 3.
func TestAPauseRestoresDroppedMessagesButKeepsAcks(t *testing.T) {
	t.Parallel()
	srv, nc := standalone(t)
	request(t, nc, "STREAM.CREATE.S", `{"name":"S","subjects":["a"]}`)
	request(t, nc, "CONSUMER.DURABLE.CREATE.S.c",
		`{"stream_name":"S","config":{"durable_name":"c","ack_policy":"explicit","ack_wait":3600000000000}}`)
	ask := func(subject string) *nats.Msg {
		t.Helper()
		answer, err := nc.Request(subject, nil, servertest.WaitTimeout)
		if err != nil {
			t.Fatal(subject, err)
		}
		return answer
	}
	ackSubjects := map[uint64]string{}
	for seq := range uint64(5) {
		ask("a")
		ackSubjects[seq+1] = ask("$JS.API.CONSUMER.MSG.NEXT.S.c").Reply
	}
	m, _ := FindStream(srv, "$G", "S")
	if _, err := m.Store().Compact(4); err != nil {
		t.Fatal(err)
	}
	c, pauses := lookupConsumer(m.stream, "c"), PausedConsumers{}
	renewAndExpect := func(step string, want ...uint64) {
		t.Helper()
		pauses.Set(m.Member(), true)
		state, err := Ledger{c}.Store().State()
		if err != nil {
			t.Fatal(err)
		}
		if got := slices.Sorted(maps.Keys(state.Pending)); !slices.Equal(got, want) {
			t.Fatalf("after %s, messages %v are pending, want %v", step, got, want)
		}
	}
	renewAndExpect("the start of the pause", 1, 2, 3, 4, 5)
	checkPending(c)
	renewAndExpect("the server's drop", 1, 2, 3, 4, 5)
	ask(ackSubjects[2])
	renewAndExpect("an ack", 1, 3, 4, 5)

	Ledger{c}.WithLock(func(l Ledger) { // as after another election
		saved := pauses[c].saved
		saved.restoreLeader(l)
		previous := *consumerQuit.of(c)
		t.Cleanup(func() { close(previous) })
		*consumerQuit.of(c), *consumerLastAck.of(c) = make(chan struct{}), time.Now()
	})
	checkPending(c)
	renewAndExpect("the next leader's drop", 1, 3, 4, 5)
	ask(ackSubjects[1])
	ask(ackSubjects[3])
	renewAndExpect("the acks of all lost messages", 4, 5)
}
