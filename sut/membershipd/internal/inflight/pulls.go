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

	maxPulls       = 512              // nats-server's default for a consumer's max_waiting
	pullRetention  = 10 * time.Second // longer than any pause that a route survives
	requestTimeout = 3 * time.Second
)

// Nodes of different releases exchange these messages, so fields may only be added.
type (
	pullsRequest struct {
		Group string `json:"group"`
	}
	pullsResponse struct {
		Leads   bool     `json:"leads"`
		Replies []string `json:"replies,omitempty"`
	}
)

// A pullLog holds the most recent pull requests that reached a consumer replica while it was the leader.
type pullLog struct {
	seam.PullConsumer

	ending atomic.Bool // endOrphaned is running

	mu     sync.Mutex
	latest []pull
}

type pull struct {
	reply string
	at    time.Time
}

// record adds a pull request, dropping the oldest if the log is full.
func (p *pullLog) record(reply string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	excess := max(len(p.latest)+1-maxPulls, 0)
	p.latest = append(p.latest[excess:], pull{reply, time.Now()})
}

func (p *pullLog) clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = nil
}

// replies discards expired requests, and returns the distinct reply subjects of the rest.
func (p *pullLog) replies() (subjects []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest = slices.DeleteFunc(p.latest, func(x pull) bool { return time.Since(x.at) > pullRetention })
	for _, x := range p.latest {
		subjects = append(subjects, x.reply)
	}
	slices.Sort(subjects)
	return slices.Compact(subjects)
}

func (p *pullLog) orphaned() bool {
	if p.Node.State() != server.Follower {
		return false
	}
	return len(p.replies()) > 0
}

// endOrphaned tells the clients of a former leader to pull again. It skips reply subjects that the new leader has
// seen, because a needless pull would double the messages that are outstanding for that client. If the new leader is
// unknown or not ready, the requests are kept for the next attempt.
func (p *pullLog) endOrphaned(ctx context.Context, sys *nats.Conn) {
	leader := p.Node.GroupLeader()
	if leader == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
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
