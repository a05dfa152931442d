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

// expectRestore notes an assignment by which this node is to receive a replicated restore.
//
// The server begins that restore once it leads the group, and until then applies the log to no stream. If another
// node leads first, it waits for ever, or panics at an entry.
func (g *Guard) expectRestore(assignment []byte, self string) {
	var a struct {
		Group struct {
			Name, Preferred string
			Peers           []string
		} `json:"group"`
	}
	if !bytes.Contains(assignment, []byte(`"restore_state":`)) || json.Unmarshal(assignment, &a) != nil ||
		a.Group.Preferred != self || len(a.Group.Peers) == 1 {
		return
	}
	waits := new(atomic.Bool)
	waits.Store(true)
	g.receives.LoadOrStore(a.Group.Name, waits)
}

// leadOrStop makes the member of a group stop at the first entry of another leader, as long as it waits for a restore.
// It runs in the goroutine that applies the log, and ends it if such an entry is there already.
func (g *Guard) leadOrStop(e seam.Event) {
	waits, receives := g.receives.Load(e.Group)
	if !receives {
		return
	}
	js, node := g.assignments(), seam.RaftNode(g.srv, e.Group)
	if js == nil || node == nil || js.Replica(seam.Asset{Account: e.Account, Stream: e.Stream}).Running {
		return
	}
	if stopped := seam.StopAsFollower(node, waits.(*atomic.Bool)); stopped {
		e.Abort()
	}
}

// endWait takes a group whose restore begins here, or whose replica runs.
func (g *Guard) endWait(group string) {
	if waits, ok := g.receives.Load(group); ok {
		waits.(*atomic.Bool).Store(false)
	}
}

// awaitsRestoreAgain reports whether this node has ignored an assignment of a stream that it has restored. A meta
// leader without a replica copies the restore into the next one, such as that which replaces a peer.
func (m *mender) awaitsRestoreAgain(a seam.Asset) (restores bool) {
	m.js.With(a.Account, a.Stream, func(now seam.Assignment) { restores = now.Restores() })
	return restores && m.js.Replica(a).Running
}

// missedRestore reports whether this node waits in vain to lead a stream, and to receive its restore.
func (m *mender) missedRestore(a seam.Asset) bool {
	waits, ok := m.receives.Load(a.Group)
	if !ok || !waits.(*atomic.Bool).Load() || a.Err != nil || len(a.Peers) == 1 {
		return false
	}
	if m.js.Replica(a).Running {
		return false
	}
	node := m.nodeOf(streamName{a.Account, a.Stream})
	return node == nil || node.State() == server.Closed || node.State() == server.Follower && !node.Leaderless()
}

// holdLog keeps the entries of a later leader from a node that receives a restore. It has no stream for them until
// the end, and would panic. Its restore then fails.
func (g *Guard) holdLog(name streamName) {
	if node := g.nodeOf(name); node != nil {
		g.endWait(node.Group())
		g.set.Count(workaround.RestoreReceiver)
		receiver := seam.Member{Node: node}
		g.held.Store(name, receiver)
		_ = g.owner.Hold(receiver, leadership.Restore) // this reason also holds a leader
	}
}

// releaseLog may be called once the server applies the log to the stream.
func (g *Guard) releaseLog(name streamName) {
	if receiver, held := g.held.LoadAndDelete(name); held {
		g.owner.Release(receiver.(seam.Member), leadership.Restore)
	}
}
