// Package probation keeps a replica that was away from acting on what it knew. Its stream may have got other
// settings meanwhile, and its files may have lost messages. ../../REPLICAS.md has the reasoning.
//
//	the node starts, or loses touch ──> no expiry, no reads, no lead of a consumer
//	  ──> it has the current settings ──> after a start, it now applies its log
//	  ──> it has caught up            ──> it is compared
//	  ──> it agrees                   ──> overdue messages expire, and it serves
//
// It votes and stores its log throughout, and may lead its stream. So replicas that return together are a quorum.
package probation

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// A node that has heard no leader for so long may have missed an edit.
	silence = seam.LeaderSilence
	// A stream can have a quorum while the meta group has none. It then goes on with the settings that it has.
	settingsLimit = 10 * time.Second
	// A replica that has caught up waits so long for another to answer, and so long for any result. Comparisons
	// queue, so both times count from the last progress of Watch.unproven.
	answerLimit  = 3 * time.Second
	compareLimit = 30 * time.Second

	minPause, maxPause = 5 * time.Millisecond, 100 * time.Millisecond // between two looks at the replicas
	idlePause          = 500 * time.Millisecond
)

// Config is what a Watch needs.
type Config struct {
	Server      *server.Server // not started
	Alone       bool           // the node starts as the only one, so it has missed nothing
	Campaigns   bool           // a consumer that is released does not wait for its election timer
	Log         *slog.Logger
	Workarounds *workaround.Set
	Leadership  *leadership.Owner
	// Applies is called just before a replica on probation begins to apply its log. With the workaround off,
	// it is called for every replica.
	Applies func(seam.Machine)
	// Released is called when replicas have begun to serve, and may campaign.
	Released func()
}

// Watch looks after the replicated streams of one node.
type Watch struct {
	Config
	js   *seam.JetStream
	raft *seam.Raft
	wake tick.Signal

	returned atomic.Bool // the node has had the current settings since its start
	compare  atomic.Pointer[func(group string) bool]
	contact  contact
	unproven atomic.Int64 // probations, also past ones, that never had a verdict: giving up is no progress

	mu   sync.Mutex // never held while calling the server
	held map[seam.Machine]*replica
}

// New starts nothing.
func New(cfg Config) *Watch {
	w := &Watch{Config: cfg, wake: tick.NewSignal(), held: map[seam.Machine]*replica{}}
	w.contact.standIns.of = map[seam.Machine]seam.StandIn{}
	w.returned.Store(cfg.Alone)
	return w
}

// Run releases replicas, until ctx ends.
func (w *Watch) Run(ctx context.Context) error {
	if !w.Workarounds.On(workaround.Probation) {
		return nil
	}
	js, raft := seam.OpenJetStream(w.Server), seam.OpenRaft(w.Server)
	if js == nil || raft == nil {
		return nil // the server stops
	}
	w.js, w.raft = js, raft
	if err := w.holdGets(ctx); err != nil {
		return err
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { w.watchContact(ctx) })
	now := view{led: time.Now(), changed: time.Now()}
	for ctx.Err() == nil {
		began, all := time.Now(), w.all()
		w.observe(&now)
		for _, r := range all {
			if r.endIf(func(since time.Time) bool { return w.advance(r, since, &now) }) {
				tasks.Go(func() { w.release(r) })
			}
		}
		await.Sleep(ctx, 4*min(time.Since(began), maxPause)) // many replicas leave time for the catch-up itself
		var again <-chan time.Time
		if len(all) > 0 || !w.returned.Load() {
			again = time.After(min(minPause+time.Since(now.changed)/50, maxPause))
		}
		select {
		case <-ctx.Done():
		case <-w.wake:
		case <-again:
		}
	}
	return nil
}

// view is what a look at the replicas knows of the node.
type view struct {
	assigned   bool      // the server has started the streams and consumers that it knew
	informed   bool      // it has the current settings
	led        time.Time // when it last heard a meta leader, or was still starting its groups
	informedAt time.Time
	firstTerm  uint64    // of the meta group, at the start
	voted      bool      // for the meta leader, since then
	metaTerm   uint64    // see spread
	changed    time.Time // the latest reason to hurry
}

func (w *Watch) observe(v *view) {
	meta := seam.MetaNode(w.Server)
	if meta == nil {
		return
	}
	led, log := w.hears(meta), w.js.Meta()
	informed := led && log.Running && log.CaughtUp()
	if led || !log.Running {
		v.led = time.Now()
	}
	if led {
		spread(log, &v.metaTerm)
	}
	v.firstTerm = cmp.Or(v.firstTerm, meta.Term())
	if informed && !v.informed {
		s, _ := w.raft.Status(meta)
		v.changed, v.informedAt, v.voted = time.Now(), time.Now(), s.Vote != "" && s.Term > v.firstTerm
	}
	v.assigned, v.informed = log.Running, informed
	if informed {
		w.returned.Store(true)
	}
}

// hears reports whether a member leads, or has lately heard its leader. It is false while the member is locked.
func (w *Watch) hears(node server.RaftNode) bool {
	s, _ := w.raft.Status(node)
	if node.Leader() {
		return true
	}
	if s.State != server.Follower {
		return false
	}
	return time.Since(s.Heard) < silence || s.Catching && !stalled(s)
}

func stalled(s seam.RaftStatus) bool { return s.CatchupStalled > silence }

// spread has a new leader tell its commit once. Its followers would wait a second for that.
func spread(l seam.Replica, told *uint64) {
	if l.Node != nil && l.Node.Leader() && l.Node.Term() != *told {
		*told = l.Node.Term()
		l.SpreadCommit()
	}
}

func (w *Watch) all() []*replica {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.held))
}

func (w *Watch) find(m seam.Machine) *replica {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.held[m]
}

// Holds reports whether a replica is on probation.
func (w *Watch) Holds(m seam.Machine) bool { return w.find(m) != nil }

// Amend keeps a node from being healthy while a replica does not serve.
func (w *Watch) Amend(d *health.Data) {
	if d.Behind.Count+d.Leaderless.Count > 0 {
		return
	}
	if slices.ContainsFunc(w.all(), func(r *replica) bool { return r.result() != Differs }) {
		d.Behind.First = nil
		d.Behind.Add(func() string { return "this node's replicas are being compared with the others" })
	}
}
