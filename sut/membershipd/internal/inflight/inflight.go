// Package inflight answers the publishes that a stream's leader still had when it was deposed. nats-server drops
// them, and their clients wait for a timeout. With fast failover, a pause of a second is enough for that.
//
// The answer is "no responders", which stock clients take as a reason to publish again. So it must be certain
// that the first attempt is not stored, and never will be. The former leader cannot know that. Its proposal may
// have reached its successor. And while it was paused, the other nodes sent each publish to both.
//
//	former leader                        successor
//	has unanswered publishes ── asks ──> waits for those on its routes, and confirms that it leads
//	                                     leaves out those that it works on, or has committed
//	answers the rest <───────────────────┘
//
// Wherever a step fails, the publishes stay without an answer. pulls.go does the like for a consumer, where a
// repeat cannot do that harm.
package inflight

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	interval = 250 * time.Millisecond
	ageEvery = 120 // ticks; clients have given up by then
)

// Tracker follows the publishes and pulls of the users' replicated streams on one server.
type Tracker struct {
	srv *server.Server
	log *slog.Logger

	mu        sync.Mutex
	streams   map[string]*requests
	consumers map[string]*pulls // by Raft group
}

// New takes a server that has not started, and its events before they are attached.
func New(srv *server.Server, events *seam.Events, log *slog.Logger) *Tracker {
	t := &Tracker{srv: srv, log: log, streams: map[string]*requests{}, consumers: map[string]*pulls{}}
	events.On(seam.StreamStarts, t.track)
	events.On(seam.StreamLeads, t.track) // a restored stream exists only then
	events.On(seam.ConsumerLeads, t.trackPulls)
	return t
}

// track runs before a leader subscribes to its subjects.
func (t *Tracker) track(e seam.Event) {
	replica, ok := seam.MachineOf(t.srv, e.Account, e.Stream)
	if !ok || e.Account != streams.AccountBus {
		return
	}
	node := replica.Node()
	if node == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.streams[e.Stream]; r == nil || r.replica != replica {
		t.streams[e.Stream] = newRequests(replica)
	}
	t.streams[e.Stream].join(node)
}

func (t *Tracker) trackPulls(e seam.Event) {
	replica, ok := seam.MachineOf(t.srv, e.Account, e.Stream)
	if !ok {
		return
	}
	consumer, ok := replica.PullConsumer(e.Consumer)
	if !ok {
		return
	}
	group := consumer.Node.Group()
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.consumers[group]; p != nil && p.PullConsumer == consumer {
		p.clear()
		return
	}
	t.consumers[group] = &pulls{PullConsumer: consumer}
	consumer.OnPulls(t.consumers[group].arrive)
}

func (t *Tracker) pullsOf(group string) *pulls {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.consumers[group]
}

func (t *Tracker) requestsOf(name string) *requests {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.streams[name]
}

// Run answers clients and other nodes, until ctx ends. sys is in the system account, and bus in the users'.
func (t *Tracker) Run(ctx context.Context, sys, bus *nats.Conn) error {
	raft := seam.OpenRaft(t.srv)
	if raft == nil {
		return nil // the server stops
	}
	s := settler{t, raft, sys, bus, bus.NewInbox()}
	if err := s.listen(ctx); err != nil {
		return fmt.Errorf("listen for former leaders: %w", err)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for n := 1; tick.Wait(ctx, interval); n++ {
		s.begin(ctx, &tasks, n%ageEvery == 0)
	}
	return nil
}

// begin starts to settle all that former leaders have left, and forgets the replicas that have ended.
func (s settler) begin(ctx context.Context, tasks *sync.WaitGroup, age bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.streams, func(_ string, r *requests) bool { return r.replica.Closed() })
	maps.DeleteFunc(s.consumers, func(_ string, p *pulls) bool { return p.Node.State() == server.Closed })
	for name, r := range s.streams {
		if age {
			r.age()
		}
		if r.orphaned() {
			goAlone(tasks, &r.settling, func() { s.settle(ctx, name, r) })
		}
	}
	for _, p := range s.consumers {
		if p.orphaned() {
			goAlone(tasks, &p.settling, func() { s.settlePulls(ctx, p) })
		}
	}
}

// goAlone starts f, unless an earlier one is still busy. A group that waits for its disk holds up no other.
func goAlone(tasks *sync.WaitGroup, busy *atomic.Bool, f func()) {
	if was := busy.Swap(true); !was {
		tasks.Go(func() {
			defer busy.Store(false)
			f()
		})
	}
}
