package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps a consumer working after an update removes all its filters (workaround PendingRefiltered).
//
// A stream signals each consumer about new messages on the subjects for which the consumer is
// registered. After such an update, nats-server registers the consumer for no subject at all. The
// consumer is never woken again, and an interest stream drops its messages.

func unfiltered(c *server.ConsumerConfig) bool {
	return c.FilterSubject == "" && len(c.FilterSubjects) == 0
}

// beforeFilterRemoval runs just before an update that leaves a consumer without filters. It registers
// the consumer for all subjects in a way that the update does not undo, so that no message is dropped
// in between.
func (s *stream) beforeFilterRemoval(consumer string) {
	var filtered *seam.Ledger
	s.ledgers.WithConsumer(consumer, func(c seam.Ledger) {
		if !unfiltered(c.Config()) {
			filtered = &c
		}
	})
	if filtered != nil {
		s.workarounds.Count(workaround.PendingRefiltered)
		filtered.SignalForAll()
	}
}

// resubscribe registers a consumer for the subjects that its configuration selects, if it is
// registered for others. It runs after the update, and on each tick in case the callbacks for the
// update were missed.
func (s *stream) resubscribe(consumer string) {
	s.resubscribeMu.Lock()
	defer s.resubscribeMu.Unlock()
	var stale *seam.Ledger
	var filters []string
	s.ledgers.WithConsumer(consumer, func(c seam.Ledger) {
		filters = seam.FiltersOf(c.Config())
		if !slices.Equal(c.SignalFilters(), filters) {
			stale = &c
		}
	})
	if stale == nil || !s.workarounds.On(workaround.PendingRefiltered) {
		return
	}
	s.workarounds.Count(workaround.PendingRefiltered)
	stale.SignalFor(filters)
	stale.WithLock(func(c seam.Ledger) {
		if c.Term() != 0 {
			c.RecountPending()
			c.Wake()
		}
	})
}
