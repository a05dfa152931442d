package calls

import (
	"bytes"
	"encoding/json"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file protects the receiver of a replicated restore: the node to which the client uploads the
// backup, which is the group's preferred leader (workaround RestoreReceiver).
//
// nats-server begins the restore once the receiver leads the Raft group, and has no stream to apply log entries to
// until the restore ends. If another node leads first, or takes over during the upload, the receiver waits forever or
// panics at the first entry. So the receiver's Raft node is stopped in the first case and put on hold in the second.
// The restore then fails, and the assignment monitor (assignments.go), which periodically repairs streams that do not
// work on this node, cleans up. A Raft node on hold keeps working while it leads, but applies no entries as a follower.

// expectRestore adds the Raft group of a stream assignment to g.awaitedRestores, if the assignment makes this node,
// whose peer ID is self, the receiver of a replicated restore.
func (g *Guard) expectRestore(assignment []byte, self string) {
	var a struct {
		Group struct {
			Name, Preferred string
			Peers           []string
		} `json:"group"`
	}
	isRestore := bytes.Contains(assignment, []byte(`"restore_state":`))
	if !isRestore || json.Unmarshal(assignment, &a) != nil {
		return
	}
	if a.Group.Preferred != self || len(a.Group.Peers) == 1 {
		return
	}
	waiting := new(atomic.Bool) // true until the restore begins
	waiting.Store(true)
	g.awaitedRestores.LoadOrStore(a.Group.Name, waiting)
}

// leadOrStop arranges for a waiting receiver's Raft node to stop before it applies an entry from
// another leader. It runs in the server goroutine that applies the log, and ends that goroutine if
// such an entry is already queued.
func (g *Guard) leadOrStop(e seam.Event) {
	waiting, isReceiver := g.awaitedRestores.Load(e.Group)
	if !isReceiver {
		return
	}
	js, node := g.assignments(), seam.RaftNode(g.srv, e.Group)
	if js == nil || node == nil || js.Replica(seam.Asset{Account: e.Account, Stream: e.Stream}).Running {
		return
	}
	if stopped := seam.StopAsFollower(node, waiting.(*atomic.Bool)); stopped {
		e.Abort() // runtime.Goexit: the server must not go on to read the apply queue
	}
}

// stopAwaitingRestore disarms leadOrStop for a Raft group, because its restore has begun or its
// replica is running.
func (g *Guard) stopAwaitingRestore(group string) {
	if waiting, ok := g.awaitedRestores.Load(group); ok {
		waiting.(*atomic.Bool).Store(false)
	}
}

// awaitsRestoreAgain reports whether a stream is already running although its assignment announces a restore. The
// server ignores such an assignment. It arises when a meta leader that has no replica of a restored stream copies the
// restore state into the stream's next assignment, for example to replace a peer.
func (m *assignmentMonitor) awaitsRestoreAgain(a seam.Asset) (restores bool) {
	m.js.WithAssignment(a.Account, a.Stream, func(now seam.Assignment) { restores = now.RestorePending() })
	return restores && m.js.Replica(a).Running
}

// missedRestore reports whether this node still waits to receive a restore although its Raft node has
// stopped or follows another leader.
func (m *assignmentMonitor) missedRestore(a seam.Asset) bool {
	waiting, ok := m.awaitedRestores.Load(a.Group)
	if !ok || !waiting.(*atomic.Bool).Load() || a.Err != nil || len(a.Peers) == 1 {
		return false
	}
	if m.js.Replica(a).Running {
		return false
	}
	node := m.raftNodeOf(streamName{a.Account, a.Stream})
	if node == nil || node.State() == server.Closed {
		return true
	}
	return node.State() == server.Follower && !node.Leaderless()
}

// pauseLogApply runs when a restore begins, and keeps the receiver from applying the entries of a later leader.
func (g *Guard) pauseLogApply(name streamName) {
	if node := g.raftNodeOf(name); node != nil {
		g.stopAwaitingRestore(node.Group())
		g.workarounds.Count(workaround.RestoreReceiver) // counts one intervention
		receiver := seam.Member{Node: node}
		g.heldLogs.Store(name, receiver)
		_ = g.leadership.Hold(receiver, leadership.Restore) // a hold for a restore also applies to a leader
	}
}

// resumeLogApply undoes pauseLogApply. Call it only once the server has a stream to apply the log to.
func (g *Guard) resumeLogApply(name streamName) {
	if receiver, held := g.heldLogs.LoadAndDelete(name); held {
		g.leadership.Release(receiver.(seam.Member), leadership.Restore)
	}
}
