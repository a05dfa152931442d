// Package inflight ends the pull requests that a consumer leader still held when it was deposed.
//
// A new consumer leader tells the clients whose pull requests are in its Raft log to pull again. A request that was
// sent to a frozen leader is in no log, and nats.go takes 30 s to notice that it is lost.
//
// Each consumer leader therefore remembers the reply subjects of its recent pull requests. Once it has become a
// follower, it asks the new leader which of those reply subjects it has seen, and answers the rest with 409 Leadership
// Change.
package inflight

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// interval is how often the Tracker looks for orphaned pull requests: those that this node still holds for a consumer
// that it no longer leads.
const interval = 250 * time.Millisecond

// A Tracker tracks the pull requests of the replicated consumers on one server.
type Tracker struct {
	srv *server.Server

	mu        sync.Mutex
	consumers map[string]*pullLog // by Raft group
}

// New returns a Tracker. It must be called before the server starts and before events is attached to it.
func New(srv *server.Server, events *seam.Events) *Tracker {
	t := &Tracker{srv: srv, consumers: map[string]*pullLog{}}
	events.On(seam.ConsumerLeads, t.track)
	return t
}

// track starts recording the pull requests of a consumer whose local replica has become the leader. If the replica has
// led before, the requests of the earlier term are discarded.
func (t *Tracker) track(e seam.Event) {
	replica, ok := seam.FindStream(t.srv, e.Account, e.Stream)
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
	// The hook from the earlier term is still installed on this consumer, so reuse its log.
	if p := t.consumers[group]; p != nil && p.PullConsumer == consumer {
		p.clear()
		return
	}
	t.consumers[group] = &pullLog{PullConsumer: consumer}
	consumer.OnPulls(t.consumers[group].record)
}

func (t *Tracker) pullLogOf(group string) *pullLog {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.consumers[group]
}

// Run ends orphaned pull requests and answers former leaders on other nodes, until ctx ends. sys must be a connection
// in the system account.
func (t *Tracker) Run(ctx context.Context, sys *nats.Conn) error {
	if _, err := sys.Subscribe(subjectPulls+t.srv.NodeName(), sysreq.Handler(t.answer)); err != nil {
		return fmt.Errorf("subscribe to requests from former consumer leaders: %w", err)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for tick.Wait(ctx, interval) {
		for _, p := range t.orphaned() {
			goUnlessBusy(&tasks, &p.ending, func() { p.endOrphaned(ctx, sys) })
		}
	}
	return nil
}

// orphaned returns the consumers that this node no longer leads but still has pull requests for. It also forgets
// replicas that have been closed.
func (t *Tracker) orphaned() (orphaned []*pullLog) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.consumers, func(_ string, p *pullLog) bool { return p.Node.State() == server.Closed })
	for _, p := range t.consumers {
		if p.orphaned() {
			orphaned = append(orphaned, p)
		}
	}
	return orphaned
}

// answer tells a former leader which pull requests have reached this node.
func (t *Tracker) answer(req pullsRequest) pullsResponse {
	if p := t.pullLogOf(req.Group); p != nil && p.Serves() { // it has begun to take pull requests
		return pullsResponse{Leads: true, Replies: p.replies()}
	}
	return pullsResponse{}
}

// goUnlessBusy runs f in a goroutine, unless an earlier call with the same busy flag is still running. With a
// goroutine per consumer, a Raft group that waits for its disk does not delay the others.
func goUnlessBusy(tasks *sync.WaitGroup, busy *atomic.Bool, f func()) {
	if !busy.Swap(true) {
		tasks.Go(func() {
			defer busy.Store(false)
			f()
		})
	}
}
