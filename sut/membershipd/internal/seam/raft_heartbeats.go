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
	// RaftHeartbeat is the time between two heartbeats of an idle Raft leader in nats-server.
	RaftHeartbeat = time.Second
	// LeaderSilence is longer than an idle leader is silent. After it, a follower has lost touch.
	LeaderSilence = 3 * RaftHeartbeat
	// Messages of clients wait behind a burst of heartbeats, so bursts are short and have a pause between them.
	maxBurst   = 128
	burstPause = 10 * time.Millisecond
	// Later heartbeats would mostly come after those of the groups' own timers.
	maxCoalesced = maxBurst * int(RaftHeartbeat/4/burstPause)
)

// Coalescer sends the heartbeats of idle Raft groups together. In nats-server each leader has its own
// timer, so every group costs a packet and a wake-up on every node, each second.
//
// A leader skips its own heartbeat if it was active within [RaftHeartbeat]. The Coalescer sends the
// same heartbeat and marks the leader as active. If it is late or leaves a group out, the group's
// timer takes over, as it does after a write.
type Coalescer struct {
	Server *server.Server
	last   time.Time // the mark of the previous round
}

// Beat sends one round, and returns for how many groups. Call it every [RaftHeartbeat].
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

// readsAnswers reports whether the leader's own loop has lately read an answer of a follower. A leader
// that hangs must fall silent, so that the others elect a new one.
func readsAnswers(n server.RaftNode, now time.Time) bool {
	return slices.ContainsFunc(n.Peers(), func(p *server.Peer) bool {
		return p.ID != n.ID() && now.Sub(p.Last) < RaftHeartbeat*3/2
	})
}

func (c *Coalescer) markIfIdle(n server.RaftNode, now time.Time) (idle bool) {
	lock, active := raftLock.of(raftOf(n)), raftActive.of(raftOf(n))
	if !lock.TryRLock() { // it may wait for the disk, and the other groups must not
		return false
	}
	lock.RUnlock()
	if !readsAnswers(n, now) {
		return false
	}
	lock.Lock()
	defer lock.Unlock()
	if idle = !active.After(c.last); idle {
		*active = now
	}
	return idle
}

// raftLeaders returns the groups that the server leads, by name.
func raftLeaders(srv *server.Server) []server.RaftNode {
	nodes := slices.DeleteFunc((&Raft{srv}).Groups(), func(n server.RaftNode) bool { return !n.Leader() })
	slices.SortFunc(nodes, func(a, b server.RaftNode) int { return strings.Compare(a.Group(), b.Group()) })
	return nodes
}
