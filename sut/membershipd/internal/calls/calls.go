// Package calls keeps ordinary calls of JetStream from harming the embedded server. CALLS.md has the
// cases.
//
//	admission.go     the meta leader assigns nothing that replicas cannot run
//	assignments.go   an assignment that has failed is repeated, reverted or withdrawn
//	voters.go        a scale-down leaves no voter without a replica, and a scale-up none that cannot campaign
//	afresh.go        a replica in memory that cannot lead keeps no log that all other members have lost
//	preferred.go     a node that hears late of a new group does not act as its first leader
//	unstarted.go     a replica that does not start keeps its Raft log; a consumer starts while its stream shrinks
//	restore.go       a restore that fails leaves no part of the backup
//	restored.go      a restore succeeds once a majority has its messages and consumers
//	catchups.go      the followers of a restored stream do not wait five seconds for its messages
//	receiver.go      a node that was to receive a restore, and does not get the lead, becomes a plain replica
//	mirror.go        all replicas of a mirror begin at the same sequence
//	sources.go       a source skips no message, and a new leader copies none twice
//	deleted.go       no request lists more deleted messages than an answer can hold
//	consumer.go      only a client's ack moves an ack floor past a message
//	start.go         a consumer with several filters begins at its start time
//	unfiltered.go    a consumer whose filters are removed hears of all messages
//	cues.go          when these act on the assignment of a consumer
//	ackwait.go       an ack wait outlasts an election
//	pending.go       num_pending is right after an election
//	interest.go      an interest stream keeps the messages that have used up max_deliver
//	standin.go       an interest stream keeps its messages while it moves or scales, or a consumer holds them back
//	redelivered.go   a replica keeps no message in its books that is acknowledged or gone
//	duplicates.go    a jump of the clock empties no duplicate window
//	batches.go       an atomic batch evicts nothing from a subject that discards new messages
//	space.go         no write or new replica takes the last disk space or descriptors of a node
//	timers.go        a delete marker or a schedule removes no later write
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

	"github.com/unibus/unibus/sut/membershipd/internal/logtext"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	interval = time.Second
	// A healthy node looks at the assignments only at every fifth tick.
	idleTicks = 5
)

// Guard serves one server.
type Guard struct {
	srv    *server.Server
	log    *slog.Logger
	failOn func(error)

	mu      sync.Mutex
	streams map[streamName]*stream

	debug      seam.Debug
	cues       seam.Cues
	spending   atomic.Pointer[spending]
	assigner   atomic.Pointer[seam.Assigner]
	system     atomic.Pointer[nats.Conn]
	unrestored sync.Map     // Raft groups whose restore has failed here, until they run
	receives   sync.Map     // Raft group of a restore -> *atomic.Bool, true while this node waits to lead it
	restoring  sync.Map     // streamName, from the request for a restore until the replica runs
	held       sync.Map     // streamName -> server.RaftNode that applies no other leader's entries
	marks      sync.Map     // streamName -> file that marks its restore as unfinished
	unanswered sync.Map     // streamName -> func that sends the last answer of its restore
	hurry      atomic.Int64 // ticks for which it looks at the assignments in any case
}

type streamName struct{ Account, Stream string }

// New takes a server that has not started. failOn gets nil, or an error about unknown internals.
func New(srv *server.Server, log *slog.Logger, failOn func(error)) *Guard {
	debug, err := seam.DebugOf(srv)
	failOn(errors.Join(err, seam.Check()))
	return &Guard{srv: srv, log: log, failOn: failOn, debug: debug, streams: map[streamName]*stream{}}
}

// Overhear returns the logger for the server, which has no other hook before a stream starts or leads.
func (g *Guard) Overhear(next server.Logger) server.Logger { return notices{next, g} }

type notices struct {
	server.Logger

	guard *Guard
}

// Noticef implements server.Logger.
func (n notices) Noticef(format string, v ...any) {
	n.Logger.Noticef(format, v...)
	n.guard.debug.Overhear()
	e := logtext.Match(logtext.Notice, format, v)
	name := streamName{e.Account, e.Stream}
	switch e.Kind {
	case logtext.StreamOpened:
		if s := n.guard.watch(name); s != nil {
			s.orderTimes() // before a replay, the server finds the window for duplicates by time
		}
	case logtext.RoutesListen:
		n.guard.failOn(errors.Join(n.guard.declineLateLead(), n.guard.cueConsumers()))
	case logtext.RestoreBegins:
		n.guard.beginRestore(name)
	case logtext.RestoreEnds:
		n.guard.completeRestore(name)
	case logtext.StreamLeads:
		n.guard.endRestore(name)
		n.guard.releaseLog(name)
		if s := n.guard.watch(name); s != nil {
			n.guard.failOn(errors.Join(s.elected(), s.startSources()))
		}
	case logtext.ConsumerLeads:
		if s := n.guard.watch(name); s != nil && s.opened.Load() {
			n.guard.failOn(s.replica.SelectStart(e.Consumer))
			n.guard.standIn(name, e.Consumer)
			s.ledgers.Named(e.Consumer, func(c seam.Ledger) {
				s.beginAckWaits(c)
				forgetRedeliveries(c)
				s.countSoon(c)
				n.guard.failOn(c.VetAcks())
			})
		}
	}
}

// Warnf implements server.Logger. The server notes a failed restore in its first assignment, which a
// client may have replaced by creating or editing the stream.
func (n notices) Warnf(format string, v ...any) {
	n.Logger.Warnf(format, v...)
	e := logtext.Match(logtext.Warn, format, v)
	name := streamName{e.Account, e.Stream}
	switch e.Kind {
	case logtext.StreamFailed:
		n.guard.keepLog(name)
	case logtext.ConsumerFailed:
		n.guard.saveConsumer(name, e.Consumer, e.Err)
	case logtext.ConsumerRetried:
		n.guard.endStaleRetry(name, e.Consumer)
	case logtext.RestoreFailed:
		if js := n.guard.assigner.Load(); js != nil {
			go js.With(name.Account, name.Stream, func(a seam.Assignment) {
				if a.LogDeleted() {
					n.guard.unrestored.Store(a.Group, true)
				}
			})
		}
	}
}

// Debugf implements server.Logger.
func (n notices) Debugf(format string, v ...any) {
	e := logtext.Match(logtext.Debug, format, v)
	name := streamName{e.Account, e.Stream}
	switch e.Kind {
	case logtext.ConsumerOrphaned:
		if n.guard.cues.Hear(e.Stream) {
			return
		}
	case logtext.StreamAwaits:
		n.guard.standIn(name)
	case logtext.ConsumerLeaves, logtext.ConsumerStarts:
		n.guard.standIn(name, e.Consumer)
	}
	if n.guard.debug.Logged() {
		n.Logger.Debugf(format, v...)
	}
}

// assignments returns nil while the meta group does not run. The server's notices can come before Start.
func (g *Guard) assignments() *seam.Assigner {
	if js := g.assigner.Load(); js != nil {
		return js
	}
	js, err := seam.OpenAssigner(g.srv)
	if err != nil {
		return nil // Start returns it
	}
	return js
}

// watch returns nil if the server has no replica.
func (g *Guard) watch(name streamName) *stream {
	replica, ok := seam.MachineOf(g.srv, name.Account, name.Stream)
	if !ok {
		return nil
	}
	g.mu.Lock()
	s := g.streams[name]
	if s == nil || s.replica != replica {
		s = &stream{name: name.Stream, replica: replica, standIns: standIns{of: map[string]standIn{}},
			log: g.log.With("account", name.Account, "stream", name.Stream)}
		g.streams[name] = s
	}
	g.mu.Unlock()
	s.once.Do(func() { g.failOn(errors.Join(g.takeMessages(name.Account, s), s.open())) })
	return s
}

// Start guards a server that runs, until ctx ends. Its checks must come last, so call it before any other
// use of seam.Intercept. sys is in the system account. whole reports whether the node is healthy.
func (g *Guard) Start(ctx context.Context, tasks *sync.WaitGroup, sys *nats.Conn, whole func() bool) error {
	assigner, err := seam.OpenAssigner(g.srv)
	if assigner == nil || err != nil {
		return err // without an error the server stops
	}
	raft, err := seam.OpenRaft(g.srv)
	if raft == nil || err != nil {
		return err
	}
	g.assigner.Store(assigner)
	g.system.Store(sys)
	m := &mender{Guard: g, js: assigner, raft: raft, sys: sys, self: g.srv.NodeName()}
	tasks.Go(func() {
		for n := 0; tick.Wait(ctx, interval); n++ {
			if g.hurry.Add(-1) >= 0 || n%idleTicks == 0 || !whole() {
				m.endPreferences()
				m.look(ctx)
			}
		}
	})
	tasks.Go(func() {
		clock := watchJumps()
		for tick.Wait(ctx, interval) {
			clock.distrust() // or an idle stream would find an old jump
			for name := range g.marks.Range {
				if s := g.watch(name.(streamName)); s != nil && !s.replica.Unassigned("") {
					g.endRestore(name.(streamName))
				}
			}
			g.mu.Lock()
			all := maps.Clone(g.streams)
			g.mu.Unlock()
			for name, s := range all {
				s.tend(clock.distrust)
				g.tendStandIns(assigner, name, s)
				g.failOn(s.keepFailedJobs())
			}
		}
	})
	return errors.Join(m.listen(), (&admission{Guard: g, js: assigner}).intercept())
}
