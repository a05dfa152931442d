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
// leader ignores the request. The follower asks again only after two seconds (raft.catchupStalled in nats-server).
// If the quorum depends on that follower, writes stall meanwhile.

// speedUpCatchup applies the slow-catch-up workaround to a follower that hears its leader. The elector calls it
// regularly (elector.go). answering lists the other nodes that still answer.
func (e *elector) speedUpCatchup(node server.RaftNode, status seam.RaftStatus, answering peerView) {
	if !e.workarounds.On(workaround.SlowCatchUp) {
		return
	}
	if mayConflict(status) {
		e.conflictSignal.Send() // wakes the goroutine that truncates conflicting log entries (conflict.go)
	}
	// ExpireCatchup marks the catch-up as stalled, so the follower asks again on the leader's next message.
	if e.catchupRetries.due(node.Group(), e.self, status, answering) && e.raft.ExpireCatchup(node, status) {
		e.workarounds.Count(workaround.SlowCatchUp)
		e.catchupRetries[node.Group()] = status.LastIndex
	}
}

// catchupRetries maps a group's name to the log index at which its catch-up was last retried early.
type catchupRetries map[string]uint64

// due reports whether a follower should retry its catch-up now: the catch-up has stalled, and a member is lost,
// so the quorum may depend on this follower. It allows one retry per log index, because the leader may merely
// be slow.
func (c catchupRetries) due(group, self string, status seam.RaftStatus, answering peerView) bool {
	if index, retried := c[group]; retried && index == status.LastIndex {
		return false
	}
	delete(c, group)
	// Give the leader as long as an election gets: minTurnDuration for synced writes, plus a few round trips.
	replyTimeout := minTurnDuration + roundTrips*answering[status.Leader].rtt
	return status.CatchupStalledFor > replyTimeout && len(answering.lostMembers(self, status.Members)) > 0
}
