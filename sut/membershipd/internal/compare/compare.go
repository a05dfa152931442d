package compare

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/store"
)

// This file has the Comparer's main loop and its health reporting. Raft makes replicas agree on their log, but does
// not notice if their stored messages differ, for example after disk damage. So a check compares one local replica of
// a stream or consumer with its peers (check.go). A confirmed difference is a finding, which makes the node unhealthy.
// A replica with a finding is fenced, so that it does not lead or answer direct gets, and resynced from its peers.
// Messages that it loses thereby are quarantined in files. The content scan compares message bodies in the background
// (scan.go).

const (
	pollInterval      = time.Second      // between two polls of the local replicas
	checkInterval     = 30 * time.Second // between periodic checks of a replica that keeps changing
	maxRetryDelay     = 5 * time.Second  // before a failed check or scan is retried
	maxParallelChecks = 8                // per node
	// startupStallTimeout is how long a node that has caught up stays unhealthy while none of its first checks
	// completes.
	startupStallTimeout = 3 * time.Second
	minRetryDelay       = 50 * time.Millisecond // the first delay of a check's exponential backoff
)

// Config holds a Comparer's settings and dependencies.
type Config struct {
	Server           *server.Server // must have started
	SysConn          *nats.Conn     // connected to Server's system account
	Log              *slog.Logger
	DataDir          string
	Keys             store.Keys
	AutoResync       bool          // resync replicas that differ; if false, they are only reported and fenced
	Rate             int64         // bytes per second that the content scan may read; 0 disables the scan
	FullScanInterval time.Duration // between two full passes of the content scan

	// MayHaveExpiredEarly says that a wrong clock may have removed messages from this node before it started.
	MayHaveExpiredEarly bool
	// PeersUp reports which other nodes are reachable, by node name.
	PeersUp func() map[string]bool
	// VerifyAhead returns the last sequence up to which the server can read a stream, starting at seq, without
	// hitting a damaged block.
	VerifyAhead func(account, stream string, seq uint64) (last uint64, err error)
	// VerifyStream reads all blocks of a local stream replica from disk, and returns an error if one is damaged.
	VerifyStream func(account, stream string) error
	// AbsenceRecordOf returns the record of why a stream replica lacks messages. The record may be nil.
	AbsenceRecordOf func(seam.Machine) *absence.Record
	// OnEmptied is called after a stream replica has been emptied for a resync.
	OnEmptied func(seam.Machine)

	Probation     *probation.Manager // holds returning replicas back until they have been compared
	Leadership    *leadership.Owner  // keeps replicas from leading, serving or applying their log
	QuarantineDir *diverged.Dir      // receives quarantined messages

	// OnHealthChange is called when the result of Comparer.AmendHealth may have changed.
	OnHealthChange func()
}

// A Comparer checks one node's replicas against their peers, resyncs the replicas that differ, and responds to the
// other nodes' Comparers.
type Comparer struct {
	Config
	self      string // this node's Raft peer ID
	createdAt time.Time
	js        *seam.JetStream
	raft      *seam.Raft
	wake      tick.Signal // makes Run look for due checks

	hasCaughtUp    atomic.Bool   // all of the node's groups have had a leader and caught up, at some time since the start
	running        atomic.Bool   // Run has set js and raft, and serves requests
	metaFork       forkState     // whether the meta group's log has forked
	startupDone    atomic.Bool   // the first checks no longer keep the node unhealthy
	readBytes      atomic.Int64  // read to compute digests, for any node
	uncomparedSeqs atomic.Uint64 // sequences that the content scan has yet to compare

	seenUp sync.Map // the peer IDs of the nodes that have responded to a survey since this node started

	refreshMu        sync.Mutex // serializes refreshReplicas, and guards refreshedAtIndex
	refreshedAtIndex uint64     // the meta group's index for which replicas is complete; 0 forces a refresh
	resyncMu         sync.Mutex // allows one resync at a time
	fenceMu          sync.Mutex // guards fences
	fences           map[*replica]*fence

	// mu guards the fields below, and most fields of each replica. It is never held while calling the server.
	mu            sync.Mutex
	replicas      []*replica          // streams first; the slice is replaced, never modified
	byGroup       map[string]*replica // by Raft group name
	runningChecks int
	startupClock  stall.Clock // measures the progress of the first checks
	resynced      health.List // completed resyncs, for Status
}

// New returns a Comparer. It does nothing until Run is called.
func New(cfg Config) *Comparer {
	return &Comparer{Config: cfg, self: cfg.Server.NodeName(), createdAt: time.Now(), wake: tick.NewSignal(),
		fences: map[*replica]*fence{}}
}

// Run schedules checks, runs the content scan and serves the other nodes' requests, until ctx is done.
func (c *Comparer) Run(ctx context.Context) error {
	js, raft := seam.JetStreamOf(c.Server), seam.RaftOf(c.Server)
	if js == nil || raft == nil {
		return nil // the server is shutting down
	}
	c.js, c.raft = js, raft
	c.QuarantineDir.Refresh() // list the quarantine files of earlier runs
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sub, err := c.SysConn.Subscribe(subjectPrefix+c.self, func(m *nats.Msg) { go c.serveRequest(ctx, m) })
	if err != nil {
		return fmt.Errorf("listen for comparisons: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	c.running.Store(true)
	c.Probation.SetCompareFunc(c.checkNow)
	c.Probation.SetConfirmFunc(c.confirmMaxAge)
	tasks.Go(func() { c.watchMetaFork(ctx) })
	if c.Rate > 0 {
		tasks.Go(func() { c.scanContents(ctx) })
	}
	for pollTimer := time.NewTimer(0); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-c.wake:
		case <-pollTimer.C:
			c.poll()
			pollTimer.Reset(tick.Next(pollInterval))
		}
		c.finishStartup()
		for _, r := range c.takeDue() {
			tasks.Go(func() { c.check(ctx, r) })
		}
	}
	return nil
}

// finishStartup lets the node become healthy once every replica has been checked, or once the first checks have
// stalled for startupStallTimeout.
func (c *Comparer) finishStartup() {
	if !c.hasCaughtUp.Load() || c.startupDone.Load() { // AmendHealth sets hasCaughtUp
		return
	}
	c.refreshReplicas()
	var waiting bool
	c.withLock(func() {
		unchecked := 0
		for _, r := range c.replicas {
			// Only initial replicas count as progress, so that new consumers cannot prolong the startup.
			if r.existedAtStartup && !r.checked {
				unchecked++
			}
		}
		stalled := c.startupClock.Stalled(unchecked) > startupStallTimeout
		waiting = !stalled && slices.ContainsFunc(c.replicas, func(r *replica) bool { return !r.checked })
	})
	if !waiting {
		c.startupDone.Store(true)
		c.OnHealthChange()
	}
}

func (c *Comparer) withLock(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// AmendHealth adds the replicas that differ to d.Behind, which makes the node unhealthy. During startup it also keeps
// an otherwise healthy node unhealthy until its replicas have been checked. It does nothing on a nil Comparer.
func (c *Comparer) AmendHealth(d *health.Data) {
	if c == nil {
		return
	}
	// d.Behind is a count, plus the first few lines in First. Clip that slice so that appending cannot write to an
	// array that the caller shares.
	d.Behind.First = slices.Clip(d.Behind.First)
	// d.Examined says that the lists of lagging and leaderless groups are complete.
	otherwiseHealthy := d.Examined && d.Behind.Count+d.Leaderless.Count == 0
	if !c.startupDone.Load() && otherwiseHealthy {
		d.Behind.Add(func() string { return "this node's replicas are being compared with the others" })
		// The node has just caught up. Retry the checks that failed before, without their backoff.
		if c.hasCaughtUp.CompareAndSwap(false, true) {
			c.withLock(func() {
				for _, r := range c.replicas {
					r.retryDelay = 0
					r.notBefore = time.Time{}
				}
			})
			c.wake.Send()
		}
	}
	// A finding that only upgrading the remaining nodes can settle must not fail the health check, because an
	// unhealthy node would stop the upgrade.
	const includeIgnoredByHealthz = false
	c.listDifferences(&d.Behind, includeIgnoredByHealthz)
}

// Status reports the differences, resyncs and quarantine files of this node. It is zero for a nil Comparer.
func (c *Comparer) Status() (s health.Replicas) {
	if c == nil {
		return s
	}
	s.ReadBytes = c.readBytes.Load()
	s.Uncompared = c.uncomparedSeqs.Load()
	const includeIgnoredByHealthz = true
	c.listDifferences(&s.Differ, includeIgnoredByHealthz)
	c.withLock(func() { s.Healed = c.resynced })
	for _, path := range c.QuarantineDir.Files() {
		s.Kept.Add(func() string { return path })
	}
	return s
}

// listDifferences adds a line to l for each finding, and one if the meta group's log has forked.
//
// A log has forked if it has committed entries that its leader lacks; see fork.go.
func (c *Comparer) listDifferences(l *health.List, includeIgnoredByHealthz bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.replicas {
		if f := r.finding; f != nil && (includeIgnoredByHealthz || !f.ignoredByHealthz) {
			l.Add(func() string { return r.name + ": differs from other replicas " + f.location + "; " + f.status })
		}
	}
	if c.metaFork.forked.Load() {
		l.Add(func() string { return metaForkedMessage })
	}
}
