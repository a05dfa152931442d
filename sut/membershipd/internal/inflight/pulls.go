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

// This file records the pull requests that reach a consumer leader. If that leader is deposed, the requests are
// "orphaned": their clients still wait, but the new leader may never have seen them. The former leader then sends a
// pullsRequest to the new one, and answers the requests that it does not list with 409 Leadership Change.

const (
	subjectPulls = "unibus.internal.pulls." // followed by a node id

	maxPulls       = 512              // nats-server's default for a consumer's max_waiting
	pullRetention  = 10 * time.Second // longer than any pause that a route survives
	requestTimeout = 3 * time.Second
)

// Nodes of different releases exchange these messages, so fields may only be added.
type (
	pullsRequest struct {
		Group string `json:"group"` // the consumer's Raft group
	}
	pullsResponse struct {
		Leads   bool     `json:"leads"`             // the responder takes the consumer's pull requests
		Replies []string `json:"replies,omitempty"` // reply subjects of the requests that it has seen
	}
)

// A pullLog holds the most recent pull requests that reached a consumer replica while it was the leader.
type pullLog struct {
	seam.PullConsumer // the embedded server's consumer; its field Node is the consumer's Raft node

	ending atomic.Bool // endOrphaned is running

	mu     sync.Mutex
	latest []pull
}

type pull struct {
	reply string    // the request's reply subject
	at    time.Time // when the request arrived
}

// record adds a pull request, dropping the oldest if the log is full.
func (p *pullLog) record(reply string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	excess := max(len(p.latest)+1-maxPulls, 0)
	p.latest = append(p.latest[excess:], pull{reply: reply, at: time.Now()})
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

// orphaned reports whether this replica has become a follower while it still has recent pull requests.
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
	successor, err := sysreq.JSON[pullsResponse](ctx, sys, subjectPulls+leader, pullsRequest{Group: p.Node.Group()})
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
