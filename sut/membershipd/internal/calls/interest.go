package calls

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const interestInterval = 3 * time.Second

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
	floor, err := s.ledgers.CheckInterest(&state)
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
