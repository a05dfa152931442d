package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps a consumer working after an update removes all its filters (workaround PendingRefiltered).
//
// A stream signals each consumer about new messages on the subjects for which the consumer is registered. After
// such an update, nats-server registers the consumer for no subject at all: consumer.updateConfig passes an empty
// list to stream.swapSigSubs, where only nil means all subjects. The consumer is never woken again, and an interest
// stream drops its messages.

func unfiltered(c *server.ConsumerConfig) bool {
	return c.FilterSubject == "" && len(c.FilterSubjects) == 0
}

// beforeFilterRemoval runs just before an update that leaves a consumer without filters. It registers
// the consumer for all subjects in a way that the update does not undo, so that no message is dropped
// in between.
func (s *stream) beforeFilterRemoval(consumer string) {
	// The callback runs under the consumer's lock, and the registration can be changed only without that lock. So
	// the callback just picks the consumer.
	var filtered *seam.Ledger
	s.ledgers.WithConsumer(consumer, func(replica seam.Ledger) {
		if !unfiltered(replica.Config()) {
			filtered = &replica
		}
	})
	if filtered != nil {
		s.workarounds.Count(workaround.PendingRefiltered)
		filtered.SignalForAll()
	}
}

// resubscribeConsumer registers a consumer for the subjects that its configuration selects, if it is
// registered for others. It runs after the update, and on each tick in case the callbacks for the
// update were missed.
func (s *stream) resubscribeConsumer(consumer string) {
	s.resubscribeMu.Lock()
	defer s.resubscribeMu.Unlock()
	var stale *seam.Ledger // the consumer, if it is registered wrongly; changed only after its lock is released
	var filters []string
	s.ledgers.WithConsumer(consumer, func(replica seam.Ledger) {
		filters = seam.FiltersOf(replica.Config())
		if !slices.Equal(replica.SignalFilters(), filters) {
			stale = &replica
		}
	})
	if stale == nil || !s.workarounds.On(workaround.PendingRefiltered) {
		return
	}
	s.workarounds.Count(workaround.PendingRefiltered)
	stale.SignalFor(filters)
	// The consumer has missed signals, so its num_pending may be too low and messages may be waiting.
	stale.WithLock(func(replica seam.Ledger) {
		if leads := replica.Term() != 0; leads {
			replica.RecountPending()
			replica.Wake()
		}
	})
}
