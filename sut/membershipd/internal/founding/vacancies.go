package founding

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file protects the quorum of a cluster that was started with only a majority of its nodes. The meta group,
// the Raft group of all nodes, has a size, from which the quorum follows, and a list of the members that have
// joined. If the size shrinks to the number of members, the nodes that have yet to join no longer count.

// sizeRetention is how long a node keeps restoring the cluster size that it last saw. After that it accepts a smaller
// size, because an administrator may have removed nodes while this node was away.
const sizeRetention = 10 * time.Second

// JoinedMembers returns the number of members in the meta group. incomplete reports whether they form a majority, but
// some nodes have never joined.
func JoinedMembers(meta health.Group) (members int, incomplete bool) {
	members = len(meta.MemberAge) + 1 // MemberAge has an entry for each member except this node
	logIsEmpty := meta.Fresh
	return members, !logIsEmpty && members > meta.Size/2 && members < meta.Size
}

// SizeTracker remembers the size of a cluster that some nodes have never joined. Whenever a node joins, nats-server's
// raft.addPeer sets the size to the number of members, so three of five would become four of four.
type SizeTracker struct {
	size, members int // as last seen while the cluster was incomplete
	seenAt        time.Time
}

// lostSize records an observation of the meta group. If a join has just shrunk the group, it returns the previous
// size, and otherwise 0.
func (v *SizeTracker) lostSize(meta health.Group, now time.Time) int {
	members, incomplete := JoinedMembers(meta)
	switch {
	case incomplete:
		*v = SizeTracker{size: meta.Size, members: members, seenAt: now}
	case members >= v.size || now.Sub(v.seenAt) > sizeRetention: // all have joined, or the record is too old
		*v = SizeTracker{}
	case members > v.members: // a node has joined, and the size has shrunk to match
		return v.size
	}
	return 0
}

// KeepSize restores the size of an incomplete cluster after a join. Every node calls it, with or without
// --new-cluster.
func (v *SizeTracker) KeepSize(metaGroup func() server.RaftNode, s *health.Snapshot) {
	size := v.lostSize(s.Facts.Meta, s.At)
	if size == 0 {
		return
	}
	if meta := metaGroup(); meta != nil && !meta.MembershipChangeInProgress() {
		_ = meta.AdjustClusterSize(size) // fails on all nodes but the leader
	}
}
