package founding

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// vacancyMemory is how long a node keeps restoring the cluster size that it last saw. After that it accepts a smaller
// size, because an administrator may have removed nodes while this node was away.
const vacancyMemory = 10 * time.Second

// Joined returns the number of members in the meta group. incomplete reports whether they form a majority, but some
// nodes have never joined.
func Joined(meta health.Group) (members int, incomplete bool) {
	members = len(meta.MemberAge) + 1
	return members, !meta.Fresh && members > meta.Size/2 && members < meta.Size
}

// Vacancies remembers the size of a cluster that some nodes have never joined. Whenever a node joins, nats-server sets
// the size to the number of members, so three of five would become four of four.
type Vacancies struct {
	size, members int
	seen          time.Time
}

// lostSize records an observation of the meta group. If a join has just shrunk the group, it returns the previous
// size, and otherwise 0.
func (v *Vacancies) lostSize(meta health.Group, now time.Time) int {
	members, incomplete := Joined(meta)
	switch {
	case incomplete:
		*v = Vacancies{size: meta.Size, members: members, seen: now}
	case members >= v.size || now.Sub(v.seen) > vacancyMemory:
		*v = Vacancies{}
	case members > v.members:
		return v.size
	}
	return 0
}

// KeepSize restores the size of an incomplete cluster after a join. Every node calls it, with or without
// --new-cluster.
func (v *Vacancies) KeepSize(metaGroup func() server.RaftNode, s *health.Snapshot) {
	size := v.lostSize(s.Facts.Meta, s.At)
	if size == 0 {
		return
	}
	if meta := metaGroup(); meta != nil && !meta.MembershipChangeInProgress() {
		_ = meta.AdjustClusterSize(size) // fails on all nodes but the leader
	}
}
