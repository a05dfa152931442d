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

// This file ties the package's workarounds, each of which counters one bug of nats-server, to the local replica of a
// stream. installWorkarounds installs their callbacks when the replica is first seen, and tick runs their periodic work
// once a second. The workarounds themselves are in the neighbouring files.
//
// Package seam exposes the server's internals: a seam.Machine is its stream, and a seam.Ledger is the delivery state of
// one local consumer replica, such as its pending messages and ack floor.

// stream is the state that the workarounds keep for the local replica of one stream. A stream that is deleted and
// created again gets a new one; see [Guard.streamFor].
type stream struct {
	name        string
	workarounds *workaround.Set
	log         *slog.Logger
	replica     seam.Machine                    // the server's stream
	mirror      atomic.Pointer[mirror]          // nil until this node has led the stream as a replicated mirror
	nodes       atomic.Pointer[space.Nodes]     // the nodes that have replicas; see cacheNodes
	wildcards   atomic.Pointer[wildcardChecker] // nil unless the workaround ExpectedWildcard is installed
	// confirmedTerm is the last term whose leader has told this node that it has applied its log; see listings.go.
	confirmedTerm atomic.Pointer[raftTerm]

	once            sync.Once   // runs installWorkarounds
	opened          atomic.Bool // installWorkarounds has set the fields from store to isolationLock
	store           server.StreamStore
	blocks          *seam.Blocks     // the store's message files; nil for memory storage
	bucket          *objects.Bucket  // nil unless the stream is a guarded object store
	ledgers         seam.ConsumerSet // the delivery state of each local consumer replica
	dedupeTimer     *seam.IDTimer    // expires IDs from the duplicate window
	isolationLock   *sync.RWMutex    // held by the server during each publish, deletion and purge
	consumerLeaders sync.Map         // seam.Ledger -> *consumerLeader
	checkedStarts   sync.Map         // has each seam.Ledger that rewindSkippedStart has checked
	standIns        standIns         // hidden consumers that keep an interest stream's messages; see standin.go
	resubscribeMu   sync.Mutex       // serializes resubscribeConsumer

	// These fields schedule the corrections of num_pending; see pending.go.
	lastSample      streamSample  // taken by sampleIdle
	recountDuration time.Duration // spent on recounts in this tick
	nextRecountAt   time.Time     // the earliest time for a repeated recount

	// After installWorkarounds, only checkInterest and removeAcknowledged use these fields.
	ownsInterestCheck   bool // the server's check is off, and removeAcknowledged replaces it
	lastInterestCheckAt time.Time
	lastFullSearchAt    time.Time
}

// installWorkarounds installs the per-stream workarounds. It leaves s.opened false if the replica has no store.
func (s *stream) installWorkarounds() {
	s.store = s.replica.Store()
	s.ledgers = s.replica.Consumers()
	if s.store == nil {
		return
	}
	s.dedupeTimer = s.replica.IDTimer()
	s.isolationLock = s.replica.IsolationLock()
	s.blocks = s.replica.Blocks()
	// Turn the server's interest check off until checkInterest has seen whether a consumer has max_deliver.
	if s.replica.Config().Retention == server.InterestPolicy && s.workarounds.On(workaround.InterestFailedJobs) {
		s.ownsInterestCheck = s.replica.EndInterestChecks()
	}
	s.orderTimers()   // orders delete markers and scheduled messages with other writes; see timers.go
	s.resumeSources() // corrects where a source resumes; see sources.go
	s.bucket = objects.GuardBucket(s.replica, s.workarounds)
	s.checkDeliveries()
	s.opened.Store(true)
	// The store calls this function after it has removed messages, but before it notifies the consumers.
	seam.BeforeRemovals(s.store, func(seq uint64, subject string) {
		if seq == anyRemoved { // a purge or a truncation
			// After truncating the store, the server looks up the start of the duplicate window by time.
			s.fixBlockTimes()
		}
		// Only consumers that require acks, and whose filters match, can have the message pending.
		s.ledgers.EachAcking(subject, func(c seam.Ledger) { s.handleRemoval(c, seq) })
	})
}

// hasAssignment reports whether the replica has accepted an assignment from the meta group. A stream that is being
// restored has not.
func (s *stream) hasAssignment() bool {
	return !s.replica.Unassigned("" /* the stream, not a consumer */)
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
	s.proposeMirrorStart() // makes the replicas of an empty mirror agree on its sequence; see mirror.go
	s.fixBlockTimes()
	s.tickConsumers()
	s.forgetFormerLeaders()
}

// tickConsumers does the periodic work for the stream's local consumers.
func (s *stream) tickConsumers() {
	idle := s.sampleIdle() // the stream has a leader, and has not changed since the last tick
	// resubscribeConsumer and recountBetweenWrites take stream locks, which come before a consumer's lock in the
	// lock order. So they run after the loop.
	var unsignaled []string                    // consumers that the stream wakes for no subject; see filter_removal.go
	var uncounted []seam.Ledger                // leaders whose num_pending has not been corrected in this term
	s.ledgers.All(func(consumer seam.Ledger) { // runs with the consumer locked
		if len(consumer.SignalFilters()) == 0 {
			unsignaled = append(unsignaled, consumer.Name())
		}
		leader := s.consumerLeaderOf(consumer)
		if leader == nil {
			return
		}
		leader.tick(s)
		if !s.workarounds.On(workaround.PendingCount) {
			return
		}
		// num_pending can be counted correctly only while the store does not change. A busy stream's writes must be
		// blocked for that, which is done at most once per term.
		if idle {
			leader.recountIfDue(s)
		} else if !leader.recountedWhileIdle && !leader.recountedBetweenWrites {
			uncounted = append(uncounted, consumer)
		}
	})
	for _, name := range unsignaled {
		s.resubscribeConsumer(name)
	}
	for _, consumer := range uncounted {
		s.recountBetweenWrites(consumer)
	}
	if s.recountDuration > 0 { // pause in proportion to the cost, which limits the share of time spent recounting
		s.nextRecountAt = time.Now().Add(recountPauseFactor * s.recountDuration)
		s.recountDuration = 0
	}
}

// forgetFormerLeaders drops the state of the consumers that this node no longer leads.
func (s *stream) forgetFormerLeaders() {
	for key, leader := range s.consumerLeaders.Range {
		var leads bool
		key.(seam.Ledger).WithLock(func(consumer seam.Ledger) { leads = consumer.Term() != 0 }) // 0 on a follower
		if !leads {
			s.consumerLeaders.CompareAndDelete(key, leader)
		}
	}
	for key := range s.checkedStarts.Range {
		closed := true
		key.(seam.Ledger).WithLock(func(seam.Ledger) { closed = false })
		if closed {
			s.checkedStarts.Delete(key)
		}
	}
}
