package calls

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// watchAssignments keeps this node from acting as the first leader of a group that has begun without it.
//
// A preferred leader counts the votes of empty logs, so it could win with that of a restarted member in memory
// against the only replica that still has the messages.
func (g *Guard) watchAssignments() {
	meta := seam.MetaNode(g.srv)
	if meta == nil {
		return // the server stops
	}
	self := meta.ID()
	seam.OnAssignments(g.srv, func(assignment []byte, late bool) []byte {
		if g.set.On(workaround.RestoreReceiver) {
			g.expectRestore(assignment, self)
		}
		if !late || !g.set.On(workaround.PreferredLeader) {
			return assignment
		}
		plain := withoutPreferred(assignment, self)
		g.set.CountIf(!bytes.Equal(plain, assignment), workaround.PreferredLeader)
		return plain
	})
}

// endPreferences does the same for a group in memory that this node has not come to lead within a second. It may be
// cut off, and the others go on without it. The first member of a scale-up stays preferred: it has the data.
func (m *mender) endPreferences() {
	if !m.set.On(workaround.PreferredLeader) {
		return
	}
	for _, a := range m.js.Assets() {
		node := seam.RaftNode(m.srv, a.Group)
		if node == nil || time.Since(node.Created()) < interval {
			continue
		}
		if s, _ := m.raft.Status(node); !s.InMemory || s.LastIndex > 0 {
			continue
		}
		if member := m.js.Member(a); member.Node == node && !member.Migrating() {
			m.set.CountIf(m.raft.EndPreference(node), workaround.PreferredLeader)
		}
	}
}

// withoutPreferred leaves a group alone that has one member, or that waits for the data of its preferred one: in a
// restore or a scale-up.
func withoutPreferred(assignment []byte, id string) []byte {
	var fields, group map[string]json.RawMessage
	var peers []string
	if json.Unmarshal(assignment, &fields) != nil || json.Unmarshal(fields["group"], &group) != nil ||
		json.Unmarshal(group["peers"], &peers) != nil || len(peers) == 1 || group["desired"] != nil ||
		group["scale_up"] != nil || !bytes.Equal(group["preferred"], encode(id)) {
		return assignment
	}
	delete(group, "preferred")
	fields["group"] = encode(group)
	return encode(fields)
}
