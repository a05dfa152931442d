package calls

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	interestInterval = 3 * time.Second
	// In a full search for missed acks, each consumer reads its messages from the first unacknowledged one on, which
	// can be a whole backlog. The server's own check is about as frequent.
	fullSearchEvery = 150 * time.Second
	shortSearch     = 1000 // sequences
)

// searchesEarly reports whether a consumer need not wait for a full search: it has never searched, or has new acks
// and little to read. first is the stream's first sequence.
func searchesEarly(c seam.Ledger, first uint64) bool {
	stored, err := c.Store().State()
	if err != nil || *c.CheckFloor() == 0 {
		return true
	}
	from := max(*c.CheckFloor(), first)
	return from <= stored.AckFloor.Stream && stored.Delivered.Stream < from+shortSearch
}

// keepFailedJobs takes the place of the server's periodic check of an interest stream, once a consumer has
// max_deliver. That check removes everything below the ack floors, also messages that nobody has acknowledged.
func (s *stream) keepFailedJobs() {
	if !s.opened.Load() || s.replica.Config().Retention != server.InterestPolicy {
		return
	}
	if s.set.On(workaround.RedeliveredStays) {
		s.ledgers.Each("", s.forgetRedeliveries)
	}
	switch {
	case !s.checksInterest && s.givesUp() && s.set.On(workaround.InterestFailedJobs):
		s.set.Count(workaround.InterestFailedJobs)
		s.checksInterest = s.replica.EndInterestChecks()
	case s.checksInterest && s.interestChecked.IsZero() && !s.givesUp():
		s.checksInterest = false
		s.replica.ResumeInterestChecks()
	}
	if s.checksInterest && time.Since(s.interestChecked) >= interestInterval {
		s.removeAcknowledged()
		s.interestChecked = time.Now()
	}
}

func (s *stream) givesUp() (limited bool) {
	s.ledgers.Each("", func(c seam.Ledger) { limited = limited || c.Config().MaxDeliver > 0 })
	return limited
}

// removeAcknowledged leaves what fails to its next call.
func (s *stream) removeAcknowledged() {
	state := s.state()
	full := time.Since(s.fullSearch) >= fullSearchEvery
	if full {
		s.fullSearch = time.Now()
	}
	floor, err := s.ledgers.CheckInterest(&state, func(c seam.Ledger) bool {
		return full || searchesEarly(c, state.FirstSeq)
	})
	s.ledgers.Each("", func(c seam.Ledger) {
		stored, errState := c.Store().State()
		if errState != nil {
			err = errState
			return
		}
		for seq := range stored.Redelivered {
			floor = min(floor, seq)
		}
	})
	if floor = min(floor, state.LastSeq+1); err == nil && state.Msgs > 0 && floor > state.FirstSeq {
		_, _ = s.store.Compact(floor)
	}
}
