// Package inflight ends the pulls that a consumer's leader still had when it was deposed.
//
// A new leader tells the clients of the pulls in its log to pull again. A pull that waited for a frozen leader is in
// no log, and nats.go misses it only after 30 s. So the former leader answers it, once it knows its successor.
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

const interval = 250 * time.Millisecond

// Tracker follows the pulls of the replicated consumers on one server.
type Tracker struct {
	srv *server.Server

	mu        sync.Mutex
	consumers map[string]*pulls // by Raft group
}

// New takes a server that has not started, and its events before they are attached.
func New(srv *server.Server, events *seam.Events) *Tracker {
	t := &Tracker{srv: srv, consumers: map[string]*pulls{}}
	events.On(seam.ConsumerLeads, t.track)
	return t
}

func (t *Tracker) track(e seam.Event) {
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

// Run answers clients and other nodes, until ctx ends. sys is in the system account.
func (t *Tracker) Run(ctx context.Context, sys *nats.Conn) error {
	if _, err := sys.Subscribe(subjectPulls+t.srv.NodeName(), sysreq.Handler(t.answer)); err != nil {
		return fmt.Errorf("listen for former leaders: %w", err)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for tick.Wait(ctx, interval) {
		for _, p := range t.orphaned() {
			goAlone(&tasks, &p.settling, func() { p.settle(ctx, sys) })
		}
	}
	return nil
}

// orphaned returns what former leaders have left. It forgets the replicas that have ended.
func (t *Tracker) orphaned() (left []*pulls) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.consumers, func(_ string, p *pulls) bool { return p.Node.State() == server.Closed })
	for _, p := range t.consumers {
		if p.orphaned() {
			left = append(left, p)
		}
	}
	return left
}

func (t *Tracker) answer(req pullsRequest) pullsResponse {
	if p := t.pullsOf(req.Group); p != nil && p.Serves() {
		return pullsResponse{true, p.replies()}
	}
	return pullsResponse{}
}

// goAlone starts f, unless an earlier one is still busy. A group that waits for its disk holds up no other.
func goAlone(tasks *sync.WaitGroup, busy *atomic.Bool, f func()) {
	if !busy.Swap(true) {
		tasks.Go(func() {
			defer busy.Store(false)
			f()
		})
	}
}
