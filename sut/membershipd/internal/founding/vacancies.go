package founding

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// vacancyMemory limits how long a node insists on the size that it saw last. After that it accepts
// a smaller one: an administrator may have removed nodes while this one was away.
const vacancyMemory = 10 * time.Second

// Joined returns the members of a meta group, and whether they are a majority that still waits for
// nodes that have never joined.
func Joined(meta health.Group) (members int, incomplete bool) {
	members = len(meta.MemberAge) + 1
	return members, !meta.Fresh && members > meta.Size/2 && members < meta.Size
}

// Vacancies remembers a cluster that some nodes have never joined. Whenever one joins, nats-server
// sets the size to the number of members: four of five would become four of four.
type Vacancies struct {
	size, members int
	seen          time.Time
}

// lostSize returns the size that the meta group has just lost in that way, or 0.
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

// KeepSize restores the size of an incomplete cluster. Every node takes part, with or without the
// flag.
func (v *Vacancies) KeepSize(metaGroup func() server.RaftNode, s *health.Snapshot) {
	size := v.lostSize(s.Facts.Meta, s.At)
	if size == 0 {
		return
	}
	if meta := metaGroup(); meta != nil && !meta.MembershipChangeInProgress() {
		_ = meta.AdjustClusterSize(size) // fails on all nodes but the leader
	}
}
