// Package compare finds replicas that differ although they have applied the same Raft log, and heals
// them. ../../REPLICAS.md has the reasoning.
//
//	a start, a catch-up, an edit, 30 s ──> which sequences exist?      check.go ─┐
//	new messages; all at each interval ──> equal contents?          contents.go ─┴─> round.go, verdict.go
//	a limit has evicted the message on some replicas ──> a vote only if it is needed evicted.go
//
//	this node's replica is outvoted twice ──> it neither leads nor answers reads     fence.go
//	  ──> what only it has is kept aside ──> it is copied from the leader            keep.go, heal.go, empty.go
//	  no replica is complete ──> a follower collects the messages of all             merge.go
//	  nothing explains why a message must go ──> the operator decides                resolve.go
//	its log has committed entries that its leader lacks                              fork.go
//	the group is being scaled or moved ──> only a held replica asks                  migration.go
//
//	its leader is lost during a catch-up ──> it copies from the followers            stranded.go
package compare

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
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

const (
	lookInterval  = time.Second
	checkInterval = 30 * time.Second
	maxRetry      = 5 * time.Second
	maxChecks     = 8 // at a time
	// A node that has started and is current waits so long at most for the next of its first checks.
	startLimit = 3 * time.Second
	hurry      = 50 * time.Millisecond
)

// Config is what a Comparer needs.
type Config struct {
	Server      *server.Server // started
	System      *nats.Conn     // in its system account
	Log         *slog.Logger
	DataDir     string
	Keys        store.Keys
	Heal        bool
	Rate        int64                  // of contents, in bytes a second; 0 for none
	Interval    time.Duration          // between two passes over all contents
	Up          func() map[string]bool // the other nodes, by name
	VerifyAhead func(account, stream string, seq uint64) (last uint64, err error)
	Absences    func(seam.Machine) *absence.Record
	Emptied     func(seam.Machine) // for a refill
	Probation   *probation.Watch
	Leadership  *leadership.Owner
	Diverged    *diverged.Dir
	Changed     func() // the result of Amend
}

// Comparer looks after the replicas of one node.
type Comparer struct {
	Config
	self  string
	since time.Time
	js    *seam.JetStream
	raft  *seam.Raft
	wake  tick.Signal

	wasCurrent atomic.Bool // the node, since its start
	runs       atomic.Bool
	meta       lineage
	started    atomic.Bool // the first checks are over
	readBytes  atomic.Int64
	uncompared atomic.Uint64

	lister sync.Mutex
	listed uint64 // the index of the meta group that replicas is complete for
	healer sync.Mutex
	fencer sync.Mutex
	fences map[*replica]*fence

	mu       sync.Mutex // never held while calling the server
	replicas []*replica
	byGroup  map[string]*replica
	checks   int
	start    stall.Clock // of the first checks
	healed   health.List
}

// New starts nothing.
func New(cfg Config) *Comparer {
	return &Comparer{Config: cfg, self: cfg.Server.NodeName(), since: time.Now(), wake: tick.NewSignal(),
		fences: map[*replica]*fence{}}
}

// Run compares until ctx ends.
func (c *Comparer) Run(ctx context.Context) error {
	js, raft := seam.OpenJetStream(c.Server), seam.OpenRaft(c.Server)
	if js == nil || raft == nil {
		return nil // the server stops
	}
	c.js, c.raft = js, raft
	c.Diverged.Refresh()
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sub, err := c.System.Subscribe(subject+c.self, func(m *nats.Msg) { go c.respond(ctx, m) })
	if err != nil {
		return fmt.Errorf("listen for comparisons: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	c.runs.Store(true)
	c.Probation.CompareWith(c.hurry)
	tasks.Go(func() { c.traceMeta(ctx) })
	if c.Rate > 0 {
		tasks.Go(func() { c.walk(ctx) })
	}
	for look := time.NewTimer(0); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-c.wake:
		case <-look.C:
			c.look()
			look.Reset(tick.Next(lookInterval))
		}
		c.endStart()
		for _, r := range c.takeDue() {
			tasks.Go(func() { c.check(ctx, r) })
		}
	}
	return nil
}

// endStart lets the node become healthy once each replica was compared.
func (c *Comparer) endStart() {
	if !c.wasCurrent.Load() || c.started.Load() {
		return
	}
	c.list()
	var waits bool
	c.update(func() {
		left := 0
		for _, r := range c.replicas {
			if r.initial && !r.checked { // new consumers must not prolong the start
				left++
			}
		}
		stalled := c.start.Stalled(left) > startLimit
		waits = !stalled && slices.ContainsFunc(c.replicas, func(r *replica) bool { return !r.checked })
	})
	if !waits {
		c.started.Store(true)
		c.Changed()
	}
}

func (c *Comparer) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// Amend counts the replicas that differ as not current. A nil Comparer adds none.
func (c *Comparer) Amend(d *health.Data) {
	if c == nil {
		return
	}
	d.Behind.First = slices.Clip(d.Behind.First)
	if !c.started.Load() && d.Examined && d.Behind.Count+d.Leaderless.Count == 0 {
		d.Behind.Add(func() string { return "this node's replicas are being compared with the others" })
		if c.wasCurrent.CompareAndSwap(false, true) {
			c.update(func() {
				for _, r := range c.replicas {
					r.retry, r.notBefore = 0, time.Time{}
				}
			})
			c.wake.Send()
		}
	}
	c.describe(&d.Behind, false)
}

// Status is zero for a nil Comparer.
func (c *Comparer) Status() (s health.Replicas) {
	if c == nil {
		return s
	}
	s.ReadBytes, s.Uncompared = c.readBytes.Load(), c.uncompared.Load()
	c.describe(&s.Differ, true)
	c.update(func() { s.Healed = c.healed })
	for _, path := range c.Diverged.Files() {
		s.Kept.Add(func() string { return escape(path) })
	}
	return s
}

func (c *Comparer) describe(l *health.List, tolerated bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.replicas {
		if f := r.finding; f != nil && (tolerated || !f.tolerated) {
			l.Add(func() string { return r.name + ": differs from other replicas " + f.what + "; " + escape(f.waits) })
		}
	}
	if c.meta.forked.Load() {
		l.Add(func() string { return metaForked })
	}
}

// escape keeps names that users chose from controlling a terminal.
func escape(s string) string {
	q := strconv.Quote(s)
	return strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`) // a command keeps its quotes
}
