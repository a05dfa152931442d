// Package calls has the workarounds that keep ordinary calls of JetStream from harming the embedded server. Package
// workaround lists the bugs. Most have a file each, and act from these places:
//
//	hooks.go         at an event of the server, which waits meanwhile
//	admission.go     before the server handles a request to its API
//	cues.go          around the assignment of a consumer
//	stream.go        when a store removes messages, and once a second for each stream
//	assignments.go   every few seconds for each assignment
//
// space.go uses the same places to keep writes from the last disk space of a node.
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
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	interval = time.Second
	// A healthy node looks at the assignments only at every fifth tick.
	idleTicks = 5
)

// Guard serves one server.
type Guard struct {
	srv    *server.Server
	set    *workaround.Set
	owner  *leadership.Owner
	aside  *diverged.Dir
	log    *slog.Logger
	failOn func(error)

	mu      sync.Mutex
	streams map[streamName]*stream

	spending   atomic.Pointer[spending]
	ceilings   atomic.Pointer[ceilings]
	assigner   atomic.Pointer[seam.Assigner]
	system     atomic.Pointer[nats.Conn]
	unrestored sync.Map     // Raft groups whose restore has failed here, until they run
	receives   sync.Map     // Raft group of a restore -> *atomic.Bool, true while this node waits to lead it
	restoring  sync.Map     // streamName, from the request for a restore until the replica runs
	held       sync.Map     // streamName -> seam.Member that applies no other leader's entries
	marks      sync.Map     // streamName -> file that marks its restore as unfinished
	unanswered sync.Map     // streamName -> func that sends the last answer of its restore
	hurry      atomic.Int64 // ticks for which it looks at the assignments in any case
}

type streamName struct{ Account, Stream string }

// New takes a server that has not started. failOn gets nil, or an error after which the node must stop.
func New(srv *server.Server, set *workaround.Set, owner *leadership.Owner, aside *diverged.Dir, log *slog.Logger,
	failOn func(error)) *Guard {
	return &Guard{srv: srv, set: set, owner: owner, aside: aside, log: log, failOn: failOn,
		streams: map[streamName]*stream{}}
}

// assignments returns nil until the meta group runs; the server's notices can come before Start. The kept handle
// outlasts that group, so that the hooks also protect logs and restores while the server stops.
func (g *Guard) assignments() *seam.Assigner {
	if js := g.assigner.Load(); js != nil {
		return js
	}
	return seam.OpenAssigner(g.srv)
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
		s = &stream{name: name.Stream, replica: replica, set: g.set, standIns: standIns{of: map[string]standIn{}},
			log: g.log.With("account", name.Account, "stream", name.Stream)}
		g.streams[name] = s
	}
	g.mu.Unlock()
	s.once.Do(func() {
		g.takeMessages(name.Account, s)
		s.open()
		g.followBatches(name.Account, s)
	})
	return s
}

// Start guards a server that runs, until ctx ends. Its checks must come last, so call it before other checks
// use seam.Intercept. sys is in the system account. whole reports whether the node is healthy.
func (g *Guard) Start(ctx context.Context, tasks *sync.WaitGroup, sys *nats.Conn, whole func() bool) error {
	assigner, raft := seam.OpenAssigner(g.srv), seam.OpenRaft(g.srv)
	if assigner == nil || raft == nil {
		return nil // the server stops
	}
	g.assigner.Store(assigner)
	g.system.Store(sys)
	g.measureCeilings()
	m := &mender{Guard: g, js: assigner, raft: raft, sys: sys, self: g.srv.NodeName()}
	tasks.Go(func() {
		for n := 0; tick.Wait(ctx, interval); n++ {
			hurried := g.hurry.Add(-1) >= 0
			if hurried || n%idleTicks == 0 || !whole() {
				m.endPreferences()
				m.look(ctx)
			}
		}
	})
	tasks.Go(func() {
		clock, all := watchJumps(), map[streamName]*stream{}
		for tick.Wait(ctx, interval) {
			clock.distrust() // or an idle stream would find an old jump
			for name := range g.marks.Range {
				if s := g.watch(name.(streamName)); s != nil && !s.replica.Unassigned("") {
					g.endRestore(name.(streamName))
				}
			}
			g.measureCeilings()
			clear(all)
			g.mu.Lock()
			maps.Copy(all, g.streams)
			g.mu.Unlock()
			for name, s := range all {
				s.tend(clock.distrust)
				g.tendStandIns(assigner, name, s)
				s.keepFailedJobs()
			}
		}
	})
	return errors.Join(m.listen(), (&admission{Guard: g, js: assigner}).intercept())
}
