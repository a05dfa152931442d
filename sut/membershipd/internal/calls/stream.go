package calls

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/objects"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// stream follows the removals from this node's replica of a stream.
type stream struct {
	name    string
	set     *workaround.Set
	log     *slog.Logger
	replica seam.Machine
	mirror  atomic.Pointer[mirror]
	nodes   atomic.Pointer[space.Nodes] // see locate

	once      sync.Once
	opened    atomic.Bool
	store     server.StreamStore
	blocks    *seam.Blocks    // nil in memory
	bucket    *objects.Bucket // nil unless it is an object store
	ledgers   seam.Ledgers
	ids       *seam.IDTimer
	isolation *sync.RWMutex
	leaders   sync.Map // seam.Ledger -> *leader
	standIns  standIns
	listening sync.Mutex // see listen

	size      [2]uint64     // see atRest
	counting  time.Duration // for the recounts of this tick
	recountAt time.Time

	// After open, only keepFailedJobs uses these.
	checksInterest  bool
	interestChecked time.Time
	fullSearch      time.Time
}

func (s *stream) open() {
	s.store, s.ledgers = s.replica.Store(), s.replica.Ledgers()
	if s.store == nil {
		return
	}
	s.ids, s.isolation, s.blocks = s.replica.IDTimer(), s.replica.Isolation(), s.replica.Blocks()
	// The checks pause until keepFailedJobs has seen the consumers.
	if s.replica.Config().Retention == server.InterestPolicy && s.set.On(workaround.InterestFailedJobs) {
		s.checksInterest = s.replica.EndInterestChecks()
	}
	s.orderTimers()
	s.resumeSources()
	s.bucket = objects.Guard(s.replica, s.set)
	s.opened.Store(true)
	seam.BeforeRemovals(s.store, func(seq uint64, subject string) {
		if seq == 0 {
			s.orderTimes() // after it has cut the store back, the server finds the window for duplicates by time
		}
		s.ledgers.Each(subject, func(c seam.Ledger) { s.removed(c, seq) })
	})
}

func (s *stream) state() (state server.StreamState) {
	s.store.FastState(&state)
	return state
}

// orderTimes lets a start time find its message.
func (s *stream) orderTimes() {
	if s.blocks != nil && s.set.On(workaround.BlockTimes) {
		s.set.CountIf(s.blocks.OrderTimes(), workaround.BlockTimes)
	}
}

// tend looks after the duplicate window, and the mirror and the consumers that this node leads.
func (s *stream) tend(keepIDsFor func() time.Duration) {
	if !s.opened.Load() {
		return
	}
	if s.set.On(workaround.DuplicateWindow) {
		s.ids.Delay(keepIDsFor, func() { s.set.Count(workaround.DuplicateWindow) })
	}
	s.shareStart()
	s.orderTimes()
	rests := s.atRest()
	var deaf []string
	var uncounted []seam.Ledger
	s.ledgers.All(func(c seam.Ledger) {
		if len(c.Signals()) == 0 {
			deaf = append(deaf, c.Name())
		}
		if l := s.leaderOf(c); l != nil {
			l.tend(s)
			switch {
			case !s.set.On(workaround.PendingCount):
			case rests:
				l.recount(s)
			case !l.counted && !l.checked:
				uncounted = append(uncounted, c)
			}
		}
	})
	for _, name := range deaf {
		s.listen(name)
	}
	for _, c := range uncounted {
		s.countBetweenWrites(c)
	}
	if s.counting > 0 {
		s.counting, s.recountAt = 0, time.Now().Add(recountPause*s.counting)
	}
	for key, l := range s.leaders.Range {
		var leads bool
		key.(seam.Ledger).Locked(func(c seam.Ledger) { leads = c.Term() != 0 })
		if !leads {
			s.leaders.CompareAndDelete(key, l)
		}
	}
}
