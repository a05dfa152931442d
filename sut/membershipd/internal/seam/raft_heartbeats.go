package seam

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
)

// This file reduces the network and CPU cost of idle Raft groups, by sending their heartbeats together. It reaches into
// the server's Raft nodes through private fields (layout.go) and functions (links.go).

const (
	// HeartbeatInterval is the interval between the heartbeats of an idle Raft leader in nats-server.
	HeartbeatInterval = time.Second
	// LeaderSilenceTimeout is how long a follower must hear nothing from its leader to count as having lost contact.
	LeaderSilenceTimeout = 3 * HeartbeatInterval
	// Client messages queue up behind a burst of heartbeats, so we limit each burst and pause between bursts.
	maxBurst   = 128
	burstPause = 10 * time.Millisecond
	// maxCoalesced limits a round to a quarter of the heartbeat interval. Heartbeats sent later than that would mostly
	// come after the groups' own timers have fired.
	maxCoalesced = maxBurst * int(HeartbeatInterval/4/burstPause)
)

// A HeartbeatBatcher sends the heartbeats of idle Raft groups together. In nats-server each leader has its own timer,
// so every group costs each node a packet and a wake-up per second.
//
// In the server's raft.runAsLeader, a leader skips its heartbeat if it was active within the last [HeartbeatInterval]
// (raft.notActive). The HeartbeatBatcher sends the same heartbeat and marks the leader as active. If the
// HeartbeatBatcher is late or omits a group, the group's timer takes over, as it also does after a write.
type HeartbeatBatcher struct {
	Server      *server.Server
	lastRoundAt time.Time // the time with which the previous round marked leaders as active
}

// SendHeartbeats sends one round of heartbeats, and returns how many it sent. Call it every [HeartbeatInterval].
func (c *HeartbeatBatcher) SendHeartbeats(ctx context.Context, now time.Time) (groups int) {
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
	c.lastRoundAt = now
	return groups
}

// processesResponses reports whether the leader's goroutine has recently processed a follower's response. We must not
// send heartbeats for a leader that hangs, or its followers would never elect a new one.
func processesResponses(n server.RaftNode, now time.Time) bool {
	return slices.ContainsFunc(n.Peers(), func(p *server.Peer) bool {
		// A healthy follower answered the previous round, one interval ago. The extra half interval allows for delays.
		return p.ID != n.ID() && now.Sub(p.Last) < HeartbeatInterval*3/2
	})
}

// markIfIdle marks a responsive leader as active if it has been idle since the previous round, and reports whether it
// did.
func (c *HeartbeatBatcher) markIfIdle(n server.RaftNode, now time.Time) (idle bool) {
	lock, lastActiveAt := raftLock.of(raftOf(n)), raftActive.of(raftOf(n))
	if !lock.TryRLock() { // the node may be waiting for the disk, which must not delay other groups
		return false
	}
	lock.RUnlock() // only a probe: processesResponses takes the lock itself
	if !processesResponses(n, now) {
		return false
	}
	lock.Lock()
	defer lock.Unlock()
	if idle = !lastActiveAt.After(c.lastRoundAt); idle {
		*lastActiveAt = now
	}
	return idle
}

// raftLeaders returns the server's nodes that are leaders, sorted by group name.
func raftLeaders(srv *server.Server) []server.RaftNode {
	nodes := slices.DeleteFunc((&Raft{srv}).Groups(), func(n server.RaftNode) bool { return !n.Leader() })
	slices.SortFunc(nodes, func(a, b server.RaftNode) int { return strings.Compare(a.Group(), b.Group()) })
	return nodes
}
