package seam

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A consumer has messages 1 to 5 pending, and its replica has lost messages 1 to 3.
func TestAPauseKeepsLostMessagesPending(t *testing.T) {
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
	// The store must be right at every moment, and not only after a renewal: the server may copy it to another node.
	expect := func(step string, inStore, inMemory []uint64) {
		t.Helper()
		Ledger{c}.WithLock(func(l Ledger) {
			state, err := l.Store().State()
			if err != nil {
				t.Fatal(err)
			}
			stored, known := slices.Sorted(maps.Keys(state.Pending)), slices.Sorted(maps.Keys(l.Pending()))
			if !slices.Equal(stored, inStore) || !slices.Equal(known, inMemory) {
				t.Fatalf("after %s, the store has %v pending and the leader %v, want %v and %v", step, stored, known,
					inStore, inMemory)
			}
		})
	}
	pauses.Set(m.Member(), true)
	checkPending(c)
	expect("the server's check", []uint64{1, 2, 3, 4, 5}, []uint64{4, 5})
	ask(ackSubjects[2])
	expect("an ack", []uint64{1, 3, 4, 5}, []uint64{4, 5})

	Ledger{c}.WithLock(func(Ledger) { // as in the server's readStoredState
		state, err := (*consumerStore.of(c)).State()
		if err != nil {
			t.Fatal(err)
		}
		*consumerPending.of(c) = state.Pending
	})
	checkPending(c)
	expect("an election", []uint64{1, 3, 4, 5}, []uint64{4, 5})

	ask(ackSubjects[4])
	ask(ackSubjects[5])
	Ledger{c}.WithLock(func(Ledger) { // as in the server's writeStoreStateUnlocked
		delivered := server.SequencePair{Consumer: 5, Stream: 5}
		state := &server.ConsumerState{Delivered: delivered, AckFloor: delivered}
		if err := (*consumerStore.of(c)).Update(state); err != nil {
			t.Fatal(err)
		}
	})
	expect("a write of the leader's memory", []uint64{1, 3}, nil)

	resync(t, m.Store(), 5)
	pauses.Set(m.Member(), false)
	checkPending(c)
	expect("the resync", []uint64{1, 3}, []uint64{1, 3})
	ask(ackSubjects[1])
	ask(ackSubjects[3])
	expect("the last acks", nil, nil)
}

// resync refills a store with the messages 1 to last.
func resync(t *testing.T, store server.StreamStore, last uint64) {
	t.Helper()
	if err := store.Truncate(0); err != nil {
		t.Fatal(err)
	}
	for seq := range last {
		if err := store.StoreRawMsg("a", nil, nil, seq+1, time.Now().UnixNano(), 0, false); err != nil {
			t.Fatal(err)
		}
	}
}
