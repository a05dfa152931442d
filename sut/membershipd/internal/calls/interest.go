package calls

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	interestInterval = 3 * time.Second
	fullSearchEvery  = 150 * time.Second // about as often as the server's own check
	shortSearch      = 1000              // sequences
)

// fullSearch times the searches for missed acks in which all consumers take part. Each reads its messages from the
// first unacknowledged one on, which can be a whole backlog.
type fullSearch struct {
	last      time.Time
	consumers int
}

// begin reports whether one is due. The server also leaves a deleted consumer's large backlog to such a search.
func (f *fullSearch) begin(consumers int) bool {
	due := consumers < f.consumers || time.Since(f.last) >= fullSearchEvery
	if f.consumers = consumers; due {
		f.last = time.Now()
	}
	return due
}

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
	full := s.fullSearch.begin(state.Consumers)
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
