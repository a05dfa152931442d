package calls

import (
	"errors"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// One consumer is away. Another has done all messages but the tenth.
func TestABacklogIsReadOnlyInFullSearches(t *testing.T) {
	t.Parallel()
	const backlog, retried = 2 * maxEarlySearch, 10
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	js := servertest.JetStream(t, servertest.Connect(t, srv))
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Retention: jetstream.InterestPolicy})
	check(err)
	for _, name := range []string{"away", "retries"} {
		_, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: name, MaxDeliver: 5})
		check(err)
	}
	m, _ := seam.FindStream(srv, "$G", "S")
	s := &stream{store: m.Store(), ledgers: m.Consumers()}
	write := func() { _, _, err := s.store.StoreMsg("S", nil, nil, 0); check(err) }
	for range backlog {
		write()
	}
	progress := func(name string, floor, delivered uint64) { // the stream misses these acks
		state := &server.ConsumerState{Pending: map[uint64]*server.Pending{floor + 1: {Sequence: floor + 1}}}
		state.AckFloor.Stream, state.Delivered.Stream = floor, delivered
		s.ledgers.WithConsumer(name, func(c seam.Ledger) { *c.AckFloor(), err = floor, c.Store().ForceUpdate(state) })
		check(err)
	}
	block := reflect.ValueOf(s.store).Elem().FieldByName("lmb").Elem()
	lock, errLock := seamtest.Field[sync.RWMutex](block, "mu")
	lastRead, err := seamtest.Field[int64](block, "llts")
	check(errors.Join(errLock, err))
	expect := func(when string, reads bool) {
		t.Helper()
		lock.Lock()
		*lastRead = 0
		lock.Unlock()
		s.removeAcknowledged()
		lock.Lock()
		defer lock.Unlock()
		if got := *lastRead != 0; got != reads {
			t.Errorf("%s, the check reads messages: %t", when, got)
		}
	}

	progress("retries", retried-1, backlog)
	expect("at first", true)
	expect("while idle", false)
	write()
	progress("retries", retried, backlog+1)
	expect("after a write and an ack", false)
	progress("away", 3, 4)
	expect("after acks with few messages behind them", true)
	if first := s.state().FirstSeq; first != 4 {
		t.Errorf("the stream begins at %d, want 4", first)
	}
	s.lastFullSearchAt = time.Now().Add(-fullSearchInterval)
	expect("after its interval", true)
	check(js.DeleteConsumer(t.Context(), "S", "away"))
	expect("after a consumer's deletion", false)
}
