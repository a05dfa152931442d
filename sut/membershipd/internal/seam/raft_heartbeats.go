package seam

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
)

const (
	// RaftHeartbeat is the interval between the heartbeats of an idle Raft leader in nats-server.
	RaftHeartbeat = time.Second
	// LeaderSilence is how long a follower must hear nothing from its leader to count as having lost contact.
	LeaderSilence = 3 * RaftHeartbeat
	// Client messages queue up behind a burst of heartbeats, so we limit each burst and pause between bursts.
	maxBurst   = 128
	burstPause = 10 * time.Millisecond
	// maxCoalesced limits a round to a quarter of the heartbeat interval. Heartbeats sent later than that would mostly
	// come after the groups' own timers have fired.
	maxCoalesced = maxBurst * int(RaftHeartbeat/4/burstPause)
)

// A Coalescer sends the heartbeats of idle Raft groups together. In nats-server each leader has its own timer, so every
// group costs each node a packet and a wake-up per second.
//
// A leader skips its own heartbeat if it was active within the last [RaftHeartbeat]. The Coalescer sends the same
// heartbeat and marks the leader as active. If the Coalescer is late or omits a group, the group's timer takes over, as
// it also does after a write.
type Coalescer struct {
	Server *server.Server
	last   time.Time // the time with which the previous round marked leaders as active
}

// Beat sends one round of heartbeats, and returns how many it sent. Call it every [RaftHeartbeat].
func (c *Coalescer) Beat(ctx context.Context, now time.Time) (groups int) {
	leaders := raftLeaders(c.Server)
	for i, n := range leaders[:min(len(leaders), maxCoalesced)] {
		if i > 0 && i%maxBurst == 0 && !await.Sleep(ctx, burstPause) {
			break
		}
		if c.markIfIdle(n, now) {
			sendHeartbeat(raftOf(n))
			groups++
		}
	}
	c.last = now
	return groups
}

// processesResponses reports whether the leader's goroutine has recently processed a follower's response. We must not
// send heartbeats for a leader that hangs, or its followers would never elect a new one.
func processesResponses(n server.RaftNode, now time.Time) bool {
	return slices.ContainsFunc(n.Peers(), func(p *server.Peer) bool {
		return p.ID != n.ID() && now.Sub(p.Last) < RaftHeartbeat*3/2
	})
}

// markIfIdle marks a responsive leader as active if it has been idle since the previous round, and reports whether it
// did.
func (c *Coalescer) markIfIdle(n server.RaftNode, now time.Time) (idle bool) {
	lock, active := raftLock.of(raftOf(n)), raftActive.of(raftOf(n))
	if !lock.TryRLock() { // the node may be waiting for the disk, which must not delay other groups
		return false
	}
	lock.RUnlock()
	if !processesResponses(n, now) {
		return false
	}
	lock.Lock()
	defer lock.Unlock()
	if idle = !active.After(c.last); idle {
		*active = now
	}
	return idle
}

// raftLeaders returns the server's nodes that are leaders, sorted by group name.
func raftLeaders(srv *server.Server) []server.RaftNode {
	nodes := slices.DeleteFunc((&Raft{srv}).Groups(), func(n server.RaftNode) bool { return !n.Leader() })
	slices.SortFunc(nodes, func(a, b server.RaftNode) int { return strings.Compare(a.Group(), b.Group()) })
	return nodes
}
