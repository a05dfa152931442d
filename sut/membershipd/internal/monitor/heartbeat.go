package monitor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	subjectHeartbeat  = "unibus.internal.heartbeat" // in account CONTROL, which users cannot reach
	heartbeatInterval = time.Second                 // as in Raft
	heartbeatHurry    = 250 * time.Millisecond      // while a node is missing
)

// Heartbeats tells the other nodes that this one is up, and hears theirs. In Raft only the leader
// hears from all members. With heartbeats every node can count the others.
//
// A node that misses another one beats faster and asks for answers, so that both soon hear each other.
type Heartbeats struct {
	name     string
	complete atomic.Bool // see expect

	mu   sync.Mutex
	seen map[string]time.Time
}

// NewHeartbeats returns the heartbeats of the node with that name.
func NewHeartbeats(name string) *Heartbeats {
	return &Heartbeats{name: name, seen: map[string]time.Time{}}
}

// Run sends and hears heartbeats until ctx ends.
func (h *Heartbeats) Run(ctx context.Context, nc *nats.Conn) error {
	sub, err := nc.Subscribe(subjectHeartbeat, h.hear)
	if err != nil {
		return fmt.Errorf("listen for heartbeats: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	for {
		interval, ask := heartbeatHurry, true
		if h.complete.Load() {
			interval, ask = heartbeatInterval, false
		}
		h.Send(nc, ask)
		if !tick.Wait(ctx, interval) {
			return nil
		}
	}
}

// Send sends one heartbeat now. With ask, the other nodes answer with theirs.
func (h *Heartbeats) Send(nc *nats.Conn, ask bool) {
	answerTo := ""
	if ask {
		answerTo = subjectHeartbeat
	}
	// while this node is disconnected, the others shall miss its heartbeats
	_ = nc.PublishRequest(subjectHeartbeat, answerTo, []byte(h.name))
}

// expect tells which nodes there are.
func (h *Heartbeats) expect(peers []health.PeerFacts) {
	h.complete.Store(len(peers) > 0 && !slices.ContainsFunc(peers, func(p health.PeerFacts) bool {
		return !p.Running() || p.Age > heartbeatInterval+heartbeatHurry
	}))
}

func (h *Heartbeats) hear(m *nats.Msg) {
	if name := string(m.Data); name != h.name && streams.ValidName(name) {
		_ = m.Respond([]byte(h.name)) // fails if no answer is wanted
		h.mu.Lock()
		defer h.mu.Unlock()
		h.seen[name] = time.Now()
	}
}

func (h *Heartbeats) ages() map[string]time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make(map[string]time.Duration, len(h.seen))
	for n, t := range h.seen {
		out[n] = time.Since(t)
	}
	return out
}
