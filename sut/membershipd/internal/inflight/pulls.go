package inflight

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
)

const (
	subjectPulls = "unibus.internal.pulls." // followed by a node id

	maxPulls  = 512              // as many as may wait at a consumer by default
	pullsLast = 10 * time.Second // longer than a route outlasts a pause
	askLimit  = 3 * time.Second
)

// Nodes of different releases exchange these: only add fields.
type (
	pullsRequest struct {
		Group string `json:"group"`
	}
	pullsResponse struct {
		Leads   bool     `json:"leads"`
		Replies []string `json:"replies,omitempty"`
	}
)

// pulls are the latest requests for messages that reached a consumer's leader.
type pulls struct {
	seam.PullConsumer

	settling atomic.Bool

	mu     sync.Mutex
	latest []pull
}

type pull struct {
	reply string
	at    time.Time
}

func (p *pulls) arrive(reply string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = append(p.latest[max(len(p.latest)+1-maxPulls, 0):], pull{reply, time.Now()})
}

func (p *pulls) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = nil
}

// replies returns each recent reply subject once.
func (p *pulls) replies() (all []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = slices.DeleteFunc(p.latest, func(x pull) bool { return time.Since(x.at) > pullsLast })
	for _, x := range p.latest {
		all = append(all, x.reply)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *pulls) orphaned() bool {
	if p.Node.State() != server.Follower {
		return false
	}
	return len(p.replies()) > 0
}

// settle tells the clients of a former leader to pull again, unless they have reached its successor. A needless
// pull would double what waits for a worker.
func (p *pulls) settle(ctx context.Context, sys *nats.Conn) {
	leader := p.Node.GroupLeader()
	if leader == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	successor, err := sysreq.JSON[pullsResponse](ctx, sys, subjectPulls+leader, pullsRequest{p.Node.Group()})
	if err != nil || !successor.Leads {
		return
	}
	for _, reply := range p.replies() {
		if !slices.Contains(successor.Replies, reply) {
			p.AnswerLeaderChanged(reply)
		}
	}
	p.clear()
}
