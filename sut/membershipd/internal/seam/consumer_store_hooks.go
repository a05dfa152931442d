package seam

import (
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// A hookedStore wraps a consumer's store. The server calls the store through an interface and with the consumer's lock
// held, so the wrapper runs at exact points of the server's work. The consumer's lock also guards the hooks.
type hookedStore struct {
	server.ConsumerStore

	ledger     Ledger
	isDelayed  func(seq uint64) bool // see consumer_delays.go; may be nil
	afterReset func(Ledger)          // may be nil

	// withheld is nil unless the consumer is paused; see consumer_withheld.go. It is atomic because the server also
	// reads a consumer's state without the lock.
	withheld atomic.Pointer[withholding]
}

// A completeStore is the daemon's view of a hookedStore: its state includes the messages that are withheld from the
// server.
type completeStore struct{ *hookedStore }

func (s completeStore) State() (*server.ConsumerState, error) { return s.ConsumerStore.State() }

// hookStore returns the wrapper of the consumer's store, which it installs if necessary.
func (l Ledger) hookStore() *hookedStore {
	store := consumerStore.of(l.c)
	wrapper, wrapped := (*store).(*hookedStore)
	if !wrapped {
		wrapper = &hookedStore{ConsumerStore: *store, ledger: l}
		*store = wrapper
	}
	return wrapper
}

// serverStore returns the server's own store, whether or not it is wrapped.
func serverStore(store server.ConsumerStore) server.ConsumerStore {
	if wrapper, wrapped := store.(*hookedStore); wrapped {
		return wrapper.ConsumerStore
	}
	return store
}

// Update corrects a copy of the leader's memory before it reaches the store.
func (s *hookedStore) Update(state *server.ConsumerState) error {
	if w := s.withheld.Load(); w != nil && s.isLeaderPosition(state.Delivered) {
		stored, err := s.ConsumerStore.State()
		if err != nil {
			return err
		}
		state = w.complete(*state, stored)
	}
	return s.updateWithoutDelayed(state)
}

// isLeaderPosition tells a copy of the leader's memory from another replica's snapshot, which must not be changed.
func (s *hookedStore) isLeaderPosition(delivered server.SequencePair) bool {
	if !consumerLeader.of(s.ledger.c).Load() {
		return false
	}
	next := s.ledger.Next()
	return delivered.Consumer+1 == next.Consumer && delivered.Stream+1 == next.Stream
}

// AfterReset makes the consumer call f when it has applied a client's reset, and before it delivers anything.
func (l Ledger) AfterReset(f func(Ledger)) { l.hookStore().afterReset = f }

// Reset is the server's last step of a reset.
func (s *hookedStore) Reset(seq uint64) error {
	err := s.ConsumerStore.Reset(seq)
	if s.afterReset != nil {
		s.afterReset(s.ledger)
	}
	return err
}
