package calls

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file has the Guard, which holds the package's state and drives its periodic work. A workaround counters one bug
// of nats-server. An assignment is the meta group's record of a stream or consumer, and a restore is the upload of a
// backup to one node (restore.go).

const (
	// tickInterval is the period of the Guard's two background loops.
	tickInterval = time.Second
	// ticksPerIdleScan is the number of ticks between two scans of the assignments on a healthy node.
	ticksPerIdleScan = 5
)

// Guard runs this package's workarounds for one embedded server.
type Guard struct {
	// MayRepeat decides from its headers whether a repeating schedule may publish now; nil allows all. Set it before
	// the server starts.
	MayRepeat func(scheduleHeader []byte) bool

	srv         *server.Server
	workarounds *workaround.Set
	leadership  *leadership.Owner // starts elections, and puts replicas on hold
	quarantine  *diverged.Dir     // keeps a copy of messages that a repair discards
	log         *slog.Logger
	failOn      func(error)
	reads       *readForwarder                // takes direct gets to the stream leader
	deletions   chan streams.ConsumerDeletion // for the audit trail

	mu            sync.Mutex
	streams       map[streamName]*stream // guarded by mu; see streamFor
	batchStandIns []seam.StandIn         // guarded by mu; see batch_recovery.go

	// resumedBatches maps a streamName to the func() that ends the recovery of its atomic batch.
	resumedBatches sync.Map

	budget        atomic.Pointer[accountBudget] // disk space; nil until EnforceBudget
	storageLimits atomic.Pointer[storageLimits] // nil until measureStorageLimits has run
	nodeLimits    seam.NodeLimits               // lifted while an atomic batch is stored
	assigner      atomic.Pointer[seam.Assigner] // nil until Start
	sysConn       atomic.Pointer[nats.Conn]     // in the system account; nil until Start
	// forcedScans is the number of upcoming ticks that scan the assignments even if the node is healthy.
	forcedScans atomic.Int64

	// The remaining fields track restores, in the order in which a restore reaches them.

	// restoring has the streamName of each restore, from the request until the replica runs.
	restoring sync.Map
	// awaitedRestores maps the Raft group of each restore that was assigned to this node to an
	// *atomic.Bool, which is true while the node waits to lead the group.
	awaitedRestores sync.Map
	// heldLogs maps a streamName to the seam.Member whose Raft log must not be applied during the upload.
	heldLogs sync.Map
	// restoreMarkers maps a streamName to the path of the file that marks its restore as unfinished.
	restoreMarkers sync.Map
	// liftedMaxAges maps a streamName to the time.Duration that its restore has left out; see max_age_on_restore.go.
	liftedMaxAges sync.Map
	// pendingRestores protects the consumers that the meta group has not assigned yet.
	pendingRestores pendingRestores
	// restoreResponders maps a streamName to the func(seam.APIResponse) that sends the final response to its restore.
	restoreResponders sync.Map
	// failedRestores has the names of the Raft groups whose restore failed on this node, until their replica runs.
	failedRestores sync.Map
}

type streamName struct{ Account, Stream string }

// New returns a Guard for a server that has not been started yet. The Guard calls failOn with an error
// after which the node must stop; failOn must ignore nil.
func New(srv *server.Server, workarounds *workaround.Set, owner *leadership.Owner, quarantine *diverged.Dir,
	log *slog.Logger, failOn func(error)) *Guard {
	return &Guard{srv: srv, workarounds: workarounds, leadership: owner, quarantine: quarantine, log: log,
		failOn: failOn, reads: &readForwarder{srv: srv, log: log}, streams: map[streamName]*stream{},
		deletions: make(chan streams.ConsumerDeletion, maxDeletions)}
}

// assignments returns access to the meta group's assignments, or nil until the meta group runs. Hooks
// can fire before Start, so it opens a handle on demand. The handle saved by Start stays usable after
// the meta group stops, which lets the hooks protect Raft logs and restores during shutdown too.
func (g *Guard) assignments() *seam.Assigner {
	if js := g.assigner.Load(); js != nil {
		return js
	}
	return seam.AssignerOf(g.srv)
}

// streamFor returns the Guard's state for the local replica of a stream, or nil if there is no such
// replica. The first call for each replica installs the callbacks on its store and its inbound queue.
func (g *Guard) streamFor(name streamName) *stream {
	replica, ok := seam.FindStream(g.srv, name.Account, name.Stream)
	if !ok {
		return nil
	}
	g.mu.Lock()
	s := g.streams[name]
	if s == nil || s.replica != replica {
		s = &stream{name: name.Stream, replica: replica, workarounds: g.workarounds,
			standIns: standIns{byConsumer: map[string]standIn{}},
			log:      g.log.With("account", name.Account, "stream", name.Stream)}
		g.streams[name] = s
	}
	g.mu.Unlock()
	s.once.Do(func() {
		g.chargePublishes(name.Account, s) // against the disk budget
		s.installWorkarounds()
		if g.MayRepeat != nil && s.opened.Load() {
			replica.FilterRepeats(g.MayRepeat)
		}
		g.trackBatches(name.Account, s, s.checkWildcards())
	})
	return s
}

// openedStream is like streamFor, but also returns nil if the replica has no store.
func (g *Guard) openedStream(name streamName) *stream {
	if s := g.streamFor(name); s != nil && s.opened.Load() {
		return s
	}
	return nil
}

// Start starts the background loops, which run until ctx is done, and installs the admission checks.
// The server must be running. The handler that is installed last runs first, and these checks must run
// last, so call Start before any other use of seam.Intercept. sys is a connection in the system
// account.
func (g *Guard) Start(ctx context.Context, tasks *sync.WaitGroup, sys *nats.Conn, nodeHealthy func() bool) error {
	g.deleteBatchStandIns()
	assigner, raft := seam.AssignerOf(g.srv), seam.RaftOf(g.srv)
	if assigner == nil || raft == nil {
		return nil // the server is shutting down
	}
	g.assigner.Store(assigner)
	g.sysConn.Store(sys)
	g.measureStorageLimits()
	g.filterSends()
	m := &assignmentMonitor{Guard: g, js: assigner, raft: raft, sys: sys, self: g.srv.NodeName()}
	tasks.Go(func() { m.run(ctx, nodeHealthy) })
	tasks.Go(func() { g.tickStreams(ctx, assigner) })
	return errors.Join(m.subscribe(), (&admission{Guard: g, js: assigner}).intercept(), m.placeListings(ctx))
}

// tickStreams does the periodic work for each local stream, until ctx is done.
func (g *Guard) tickStreams(ctx context.Context, assigner *seam.Assigner) {
	clock := newClockJumpDetector()
	snapshot := map[streamName]*stream{} // a copy of g.streams, so that the work runs without g.mu
	for tick.Wait(ctx, tickInterval) {
		// remainingGrace samples the wall clock, and says how long message IDs must be kept after a jump forwards.
		// Call it on every tick. Otherwise a stream that has been idle would take an old jump for a new one.
		clock.remainingGrace()
		g.unmarkAssignedStreams() //nolint:contextcheck // a sync cannot be cancelled
		g.measureStorageLimits()
		clear(snapshot)
		g.mu.Lock()
		maps.Copy(snapshot, g.streams)
		g.mu.Unlock()
		for name, s := range snapshot {
			s.tick(clock.remainingGrace)
			g.tickStandIns(assigner, name, s) // hidden consumers that keep an interest stream's messages
			s.checkInterest()
			g.routeDirectGets(name, s.replica, nil)
		}
	}
	g.drainDirectGets()
}

// unmarkAssignedStreams removes the restore marker of each stream that has accepted an assignment, and so is no longer
// being restored.
func (g *Guard) unmarkAssignedStreams() {
	for name := range g.restoreMarkers.Range {
		if s := g.streamFor(name.(streamName)); s != nil && s.hasAssignment() {
			g.unmarkRestore(name.(streamName))
		}
	}
}
