package failover

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// hastenCatchup takes a member that hears its leader.
func (e *elector) hastenCatchup(node server.RaftNode, s seam.RaftStatus, v view) {
	if !e.workarounds.On(workaround.SlowCatchUp) {
		return
	}
	if mayConflict(s) {
		e.conflicts.Send()
	}
	if e.catchups.due(node.Group(), e.self, s, v) && e.raft.ExpireCatchup(node, s) {
		e.workarounds.Count(workaround.SlowCatchUp)
		e.catchups[node.Group()] = s.LastIndex
	}
}

// catchups has the index at which each group last repeated a catch-up early.
//
// A follower cancels its catch-up when the leader changes, or when it drops an uncommitted entry.
// Entries that were still in flight then make nats-server 2.15 ask for a new catch-up at their reply
// subject, where the leader ignores the request. The follower asks again after two seconds.
type catchups map[string]uint64

// due reports whether a follower shall ask again now, because the quorum may depend on it. It does so
// once at each index: a slow leader needs its time.
func (c catchups) due(group, self string, s seam.RaftStatus, v view) bool {
	if index, repeated := c[group]; repeated && index == s.LastIndex {
		return false
	}
	delete(c, group)
	return s.CatchupStalled > minTurn+roundTrips*v[s.Leader].rtt && len(v.lost(self, s.Members)) > 0
}
