package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// checkDeliveries installs the checks that run just before a consumer sends a message: for the first delivery of a
// consumer whose start may be wrong (start_time.go, start_filter.go), and for each delivery of a paced consumer
// (paced.go).
func (s *stream) checkDeliveries() {
	needsStartCheck := func(c seam.Ledger) bool {
		const afterFirstDelivery = 2
		return c.Next().Consumer == afterFirstDelivery && !c.Replicated()
	}
	selects := func(c seam.Ledger) bool { return needsStartCheck(c) || s.needsPacingFix(c) }
	s.replica.OnDeliveries(selects, func(d seam.Delivery) {
		if needsStartCheck(d.Ledger) {
			s.checkFirstDelivery(d)
		}
		if s.needsPacingFix(d.Ledger) {
			s.checkPacedDelivery(d)
		}
	})
}

// checkFirstDelivery withdraws the first delivery of a consumer without a Raft log if the consumer has started at the
// wrong message, and corrects the start. The server logs no election for an ephemeral consumer with one replica, so
// this is the only hook that is certain to run before such a consumer sends anything.
func (s *stream) checkFirstDelivery(d seam.Delivery) {
	switch {
	case s.rewindSkippedStart(d.Ledger, d.Seq):
		d.Withdraw()
	case s.applyIgnoredFilters(d.Ledger) && !s.mayDeliver(d.Config(), d.Seq):
		s.startOver(d.Ledger, d.Next().Stream)
		d.Withdraw()
	}
}

func (s *stream) startOver(c seam.Ledger, first uint64) {
	if err := c.StartOver(first); err != nil { // the consumer's memory is corrected nevertheless
		s.log.Warn("cannot save the corrected start of a consumer", "consumer", c.Name(), "error", err)
	}
}

// mayDeliver reports whether a message is stored and matches a consumer's filters. A message that cannot be read counts
// as matching.
func (s *stream) mayDeliver(consumer *server.ConsumerConfig, seq uint64) bool {
	msg, err := seam.Read(s.store.LoadMsg(seq, nil))
	if err != nil {
		return !seam.IsAbsent(err)
	}
	matches := func(filter string) bool { return server.SubjectMatchesFilter(msg.Subject, filter) }
	return slices.ContainsFunc(seam.FiltersOf(consumer), matches)
}
