package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

func unfiltered(c *server.ConsumerConfig) bool {
	return c.FilterSubject == "" && len(c.FilterSubjects) == 0
}

// dropFilters comes just before an edit removes the filters of a consumer. The server then subscribes it to no
// subject at all. It is not woken any more, and an interest stream drops its messages.
func (s *stream) dropFilters(consumer string) {
	var filtered *seam.Ledger
	s.ledgers.Named(consumer, func(c seam.Ledger) {
		if !unfiltered(c.Config()) {
			filtered = &c
		}
	})
	if filtered != nil {
		s.set.Count(workaround.PendingRefiltered)
		filtered.HearAll()
	}
}

// listen subscribes a consumer to its filters after that edit, also if dropFilters has missed it.
func (s *stream) listen(consumer string) {
	s.listening.Lock()
	defer s.listening.Unlock()
	var deaf *seam.Ledger
	var filters []string
	s.ledgers.Named(consumer, func(c seam.Ledger) {
		filters = seam.FiltersOf(c.Config())
		if !slices.Equal(c.Signals(), filters) {
			deaf = &c
		}
	})
	if deaf == nil || !s.set.On(workaround.PendingRefiltered) {
		return
	}
	s.set.Count(workaround.PendingRefiltered)
	deaf.Hear(filters)
	deaf.Locked(func(c seam.Ledger) {
		if c.Term() != 0 {
			c.Recount()
			c.Wake()
		}
	})
}
