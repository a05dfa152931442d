package calls

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps messages that have reached max_deliver in an interest stream (workaround InterestFailedJobs).
//
// nats-server periodically checks an interest stream for messages whose acks it has missed, and then
// removes everything below the consumers' ack floors. But an ack floor also moves past a message that
// reached max_deliver without an ack. So once a consumer has max_deliver, the server's check is turned
// off and replaced by removeAcknowledged, which stops at the first such message.
//
// removeAcknowledged mirrors the server's stream.checkInterestState. There, each consumer searches the
// stream for messages that it has acked, starting at a sequence called its check floor, and then raises that floor.
// The stream is then compacted up to the lowest check floor.

const (
	// interestCheckInterval is the time between two calls of removeAcknowledged.
	interestCheckInterval = 3 * time.Second
	// fullSearchInterval is the time between two full searches for missed acks. In a full search,
	// every consumer reads its messages from the first unacked one on, which can be a whole backlog.
	// The server's own check runs about as often.
	fullSearchInterval = 150 * time.Second
	// maxEarlySearch is the number of sequences below which a search is cheap enough to run between full searches.
	maxEarlySearch = 1000
)

// searchesEarly reports whether a consumer should search for missed acks without waiting for the next
// full search: either it has never searched, or it has new acks and little to read. first is the
// stream's first sequence.
func searchesEarly(consumer seam.Ledger, first uint64) bool {
	stored, err := consumer.Store().State()
	if err != nil || *consumer.InterestFloor() == 0 { // the floor is 0 until the first search
		return true
	}
	from := max(*consumer.InterestFloor(), first)
	hasNewAcks := from <= stored.AckFloor.Stream
	littleToRead := stored.Delivered.Stream < from+maxEarlySearch
	return hasNewAcks && littleToRead
}

// checkInterest runs on every tick. It decides whether the server or this package checks an interest
// stream, and runs the replacement check when it is due.
func (s *stream) checkInterest() {
	if !s.opened.Load() || s.replica.Config().Retention != server.InterestPolicy {
		return
	}
	if s.workarounds.On(workaround.StaleRedeliveryCount) {
		s.ledgers.EachAcking("", s.clearStaleRedeliveries) // "" selects every local consumer that requires acks
	}
	switch {
	case !s.ownsInterestCheck && s.hasMaxDeliver() && s.workarounds.On(workaround.InterestFailedJobs):
		s.workarounds.Count(workaround.InterestFailedJobs)
		s.ownsInterestCheck = s.replica.EndInterestChecks() // false during a check by the server; the next tick retries
	// stream.installWorkarounds turned the server's check off before the consumers were known, and none of them needs the
	// replacement.
	case s.ownsInterestCheck && s.lastInterestCheckAt.IsZero() && !s.hasMaxDeliver():
		s.ownsInterestCheck = false
		s.replica.ResumeInterestChecks()
	}
	if s.ownsInterestCheck && time.Since(s.lastInterestCheckAt) >= interestCheckInterval {
		s.removeAcknowledged()
		s.lastInterestCheckAt = time.Now()
	}
}

// hasMaxDeliver reports whether any consumer that expects acks has max_deliver set.
func (s *stream) hasMaxDeliver() (limited bool) {
	s.ledgers.EachAcking("", func(c seam.Ledger) { limited = limited || c.Config().MaxDeliver > 0 })
	return limited
}

// removeAcknowledged removes the messages that every consumer has acked. After an error, the next call retries.
func (s *stream) removeAcknowledged() {
	state := s.state()
	full := time.Since(s.lastFullSearchAt) >= fullSearchInterval
	if full {
		s.lastFullSearchAt = time.Now()
	}
	// keepFrom starts as the lowest check floor, below which no consumer will deliver anything.
	keepFrom, err := s.ledgers.CheckInterest(&state, func(c seam.Ledger) bool {
		return full || searchesEarly(c, state.FirstSeq)
	})
	s.ledgers.EachAcking("", func(c seam.Ledger) {
		stored, errState := c.Store().State()
		if errState != nil {
			err = errState
			return
		}
		// A message that reached max_deliver keeps its redelivery count, and must stay in the stream.
		for seq := range stored.Redelivered {
			keepFrom = min(keepFrom, seq)
		}
	})
	keepFrom = min(keepFrom, state.LastSeq+1)
	if err == nil && state.Msgs > 0 && keepFrom > state.FirstSeq {
		_, _ = s.store.Compact(keepFrom)
	}
}
