package failover

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file retries a follower's stalled catch-up early.
//
// A follower cancels its catch-up when the leader changes, or when it drops an uncommitted entry. Entries that
// were still in flight then make nats-server 2.15 request a new catch-up at their reply subject, where the
// leader ignores the request. The follower asks again only after two seconds. If the quorum depends on that
// follower, writes stall meanwhile.

// speedUpCatchup applies the slow-catch-up workaround to a follower that hears its leader.
func (e *elector) speedUpCatchup(node server.RaftNode, s seam.RaftStatus, v view) {
	if !e.workarounds.On(workaround.SlowCatchUp) {
		return
	}
	if mayConflict(s) {
		e.conflicts.Send()
	}
	if e.catchupRetries.due(node.Group(), e.self, s, v) && e.raft.ExpireCatchup(node, s) {
		e.workarounds.Count(workaround.SlowCatchUp)
		e.catchupRetries[node.Group()] = s.LastIndex
	}
}

// catchupRetries maps a group's name to the log index at which its catch-up was last retried early.
type catchupRetries map[string]uint64

// due reports whether a follower should retry its catch-up now: the catch-up has stalled, and a member is lost,
// so the quorum may depend on this follower. It allows one retry per log index, because the leader may merely
// be slow.
func (c catchupRetries) due(group, self string, s seam.RaftStatus, v view) bool {
	if index, retried := c[group]; retried && index == s.LastIndex {
		return false
	}
	delete(c, group)
	return s.CatchupStalledFor > minTurn+roundTrips*v[s.Leader].rtt && len(v.lost(self, s.Members)) > 0
}
