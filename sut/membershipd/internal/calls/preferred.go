package calls

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps a group's preferred leader from winning an election with an empty log (workaround
// PreferredLeader).
//
// The assignment of a new Raft group names a preferred leader. Unlike other candidates, that node counts
// the votes of peers with empty logs (maybeLeader in nats-server's raft.runAsCandidate). That is safe only while the
// group is new. Suppose that n1 is preferred but learns of an in-memory stream late, n2 and n3 store messages, and n3
// restarts and loses its log. With n3's vote, the empty n1 then wins against n2, the only replica that has the
// messages.
//
// An assignment is the meta group's record of a stream or consumer, with its Raft group and peers. The preference is
// removed in two places: from an assignment before the server applies it, and from a running Raft node.

// watchAssignments inspects each assignment before the server applies it. It notes the restores that
// this node is to receive, and removes this node's preference from an assignment that arrives late,
// that is, one that the meta leader already had before this node heard from it.
func (g *Guard) watchAssignments() {
	meta := seam.MetaNode(g.srv)
	if meta == nil {
		return // the server is shutting down
	}
	self := meta.ID()
	seam.OnAssignments(g.srv, func(assignment []byte, late bool) []byte {
		// An unrelated workaround, for stream restores, shares this hook.
		if g.workarounds.On(workaround.RestoreReceiver) {
			g.expectRestore(assignment, self)
		}
		if !late || !g.workarounds.On(workaround.PreferredLeader) {
			return assignment
		}
		rewritten := withoutPreferred(assignment, self)
		g.workarounds.CountIf(!bytes.Equal(rewritten, assignment), workaround.PreferredLeader)
		return rewritten
	})
}

// clearPreferredLeaders ends this node's preference in each in-memory group whose log is still empty a second
// after its creation. The node may be partitioned while the other peers go on without it. In a group
// that is being scaled or moved the preference stays, because the preferred peer is the one that has
// the data.
func (m *assignmentMonitor) clearPreferredLeaders() {
	if !m.workarounds.On(workaround.PreferredLeader) {
		return
	}
	for _, a := range m.js.Assets() {
		node := seam.RaftNode(m.srv, a.Group)
		if node == nil || time.Since(node.Created()) < tickInterval { // one second
			continue
		}
		if s, _ := m.raft.Status(node); !s.InMemory || s.LastIndex > 0 {
			continue
		}
		if member := m.js.Member(a); member.Node == node && !member.Migrating() {
			m.workarounds.CountIf(m.raft.EndPreference(node), workaround.PreferredLeader)
		}
	}
}

// withoutPreferred returns the JSON of an assignment without its preferred leader, if that is the peer
// id. It changes nothing for a group with one peer, or for a group that waits for the preferred peer's
// data, as in a restore or a scale-up. It edits raw JSON, because the server's assignment types are private.
func withoutPreferred(assignment []byte, id string) []byte {
	var fields, group map[string]json.RawMessage
	var peers []string
	if json.Unmarshal(assignment, &fields) != nil || json.Unmarshal(fields["group"], &group) != nil ||
		json.Unmarshal(group["peers"], &peers) != nil {
		return assignment
	}
	// The server sets these fields while a group is being scaled or moved.
	awaitsPreferredData := group["desired"] != nil || group["scale_up"] != nil
	if len(peers) == 1 || awaitsPreferredData || !bytes.Equal(group["preferred"], mustMarshal(id)) {
		return assignment
	}
	delete(group, "preferred")
	fields["group"] = mustMarshal(group)
	return mustMarshal(fields)
}
