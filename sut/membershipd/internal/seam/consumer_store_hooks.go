package seam

import "github.com/nats-io/nats-server/v2/server"

// A hookedStore wraps a consumer's store. The server calls the store through an interface and with the consumer's lock
// held, so the wrapper runs at exact points of the server's work. The consumer's lock also guards the hooks.
type hookedStore struct {
	server.ConsumerStore

	ledger     Ledger
	isDelayed  func(seq uint64) bool // see consumer_delays.go; may be nil
	afterReset func(Ledger)          // may be nil
}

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
