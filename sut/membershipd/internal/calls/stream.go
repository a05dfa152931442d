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

// stream is the Guard's state for the local replica of one stream. A stream that is deleted and
// created again gets a new one; see [Guard.streamFor].
type stream struct {
	name        string
	workarounds *workaround.Set
	log         *slog.Logger
	replica     seam.Machine
	mirror      atomic.Pointer[mirror]      // nil until this node has led the stream as a replicated mirror
	nodes       atomic.Pointer[space.Nodes] // the nodes that have replicas; see cacheNodes

	once          sync.Once   // runs open
	opened        atomic.Bool // open has succeeded, and has set store and the fields up to isolation
	store         server.StreamStore
	blocks        *seam.Blocks     // nil for memory storage
	bucket        *objects.Bucket  // nil unless the stream is a guarded object store
	ledgers       seam.ConsumerSet // the stream's local consumers
	dedupeTimer   *seam.IDTimer    // expires IDs from the duplicate window
	isolation     *sync.RWMutex    // held by the server during each publish, deletion and purge
	leaders       sync.Map         // seam.Ledger -> *consumerLeader
	standIns      standIns
	resubscribeMu sync.Mutex // serializes resubscribe

	lastSample    streamSample  // taken by sampleIdle
	recountTime   time.Duration // spent on recounts in this tick
	nextRecountAt time.Time     // the earliest time for a repeated recount

	// After open, only checkInterest and removeAcknowledged use these fields.
	ownsInterestCheck bool // the server's check is off, and removeAcknowledged replaces it
	lastInterestCheck time.Time
	lastFullSearch    time.Time
}

// open installs the per-stream workarounds. It leaves s.opened false if the replica has no store.
func (s *stream) open() {
	s.store = s.replica.Store()
	s.ledgers = s.replica.Consumers()
	if s.store == nil {
		return
	}
	s.dedupeTimer = s.replica.IDTimer()
	s.isolation = s.replica.IsolationLock()
	s.blocks = s.replica.Blocks()
	// Turn the server's interest check off until checkInterest has seen whether a consumer has max_deliver.
	if s.replica.Config().Retention == server.InterestPolicy && s.workarounds.On(workaround.InterestFailedJobs) {
		s.ownsInterestCheck = s.replica.EndInterestChecks()
	}
	s.orderTimers()
	s.resumeSources()
	s.bucket = objects.Guard(s.replica, s.workarounds)
	s.opened.Store(true)
	seam.BeforeRemovals(s.store, func(seq uint64, subject string) {
		if seq == 0 {
			// After truncating the store, the server looks up the start of the duplicate window by time.
			s.fixBlockTimes()
		}
		s.ledgers.EachAcking(subject, func(c seam.Ledger) { s.handleRemoval(c, seq) })
	})
}

func (s *stream) state() (state server.StreamState) {
	s.store.FastState(&state)
	return state
}

// fixBlockTimes repairs the timestamps of empty message blocks, which would make the server's binary
// search for a start time skip messages (workaround BlockTimes).
func (s *stream) fixBlockTimes() {
	if s.blocks != nil && s.workarounds.On(workaround.BlockTimes) {
		s.workarounds.CountIf(s.blocks.FixEmptyBlockTimes(), workaround.BlockTimes)
	}
}

// tick does the periodic work for the replica and its consumers. keepIDsFor returns how much longer
// message IDs must stay in the duplicate window.
func (s *stream) tick(keepIDsFor func() time.Duration) {
	if !s.opened.Load() {
		return
	}
	if s.workarounds.On(workaround.DuplicateWindow) {
		s.dedupeTimer.Delay(keepIDsFor, func() { s.workarounds.Count(workaround.DuplicateWindow) })
	}
	s.proposeMirrorStart()
	s.fixBlockTimes()
	idle := s.sampleIdle()
	// resubscribe and countBetweenWrites take stream locks, which come before a consumer's lock in the
	// lock order. So they run after the loop.
	var unsignaled []string
	var uncounted []seam.Ledger
	s.ledgers.All(func(c seam.Ledger) {
		if len(c.SignalFilters()) == 0 {
			unsignaled = append(unsignaled, c.Name())
		}
		if l := s.leaderOf(c); l != nil {
			l.tick(s)
			switch {
			case !s.workarounds.On(workaround.PendingCount):
			case idle:
				l.recountIfDue(s)
			case !l.countedAtIdle && !l.countedBetweenWrites:
				uncounted = append(uncounted, c)
			}
		}
	})
	for _, name := range unsignaled {
		s.resubscribe(name)
	}
	for _, c := range uncounted {
		s.countBetweenWrites(c)
	}
	if s.recountTime > 0 {
		s.nextRecountAt = time.Now().Add(recountPauseFactor * s.recountTime)
		s.recountTime = 0
	}
	// Drop the state of consumers that this node no longer leads.
	for key, l := range s.leaders.Range {
		var leads bool
		key.(seam.Ledger).WithLock(func(c seam.Ledger) { leads = c.Term() != 0 })
		if !leads {
			s.leaders.CompareAndDelete(key, l)
		}
	}
}
