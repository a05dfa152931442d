package calls

import (
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file restores leader elections in Raft groups that scaling has left with an unusable membership
// (workaround StrayVoters).
//
// A stray voter is a peer that counts towards the quorum but is not in the group's assignment. There
// are two ways to get one:
//   - A scale-down overtakes a scale-up. The leader reports itself as the only peer while its
//     proposal to add another peer is still queued. That peer deletes its replica, but then counts
//     in a quorum of two.
//   - A peer misses the removal of another peer, and later has the only log that survives a
//     restart. Votes from empty logs elect it only if every peer that it knows of has voted,
//     including the removed one.
//
// There are three repairs:
//   - evictStrayVoters removes the stray voters from this node's list of voters.
//   - countEmptyVotes lets the votes from empty logs count, where the server would refuse that removal.
//   - admitJoiningPeer handles a different cause: the peer with the newest log may not campaign, because it counts as
//     still joining.
//
// The repairs bypass Raft's safety rules, so each first asks the other nodes whether it is safe.
//
// The assignment monitor (assignments.go) runs these repairs for each local asset, that is, stream or consumer. An
// asset's Peers are the nodes that the meta group has assigned, whereas its Raft node has its own list of voters.

// Requests about a Raft group, in the system account. Each subject is followed by a peer ID.
const (
	leftGroupSubject = "unibus.assignment.left." // has the node left the group?
	logEndSubject    = "unibus.assignment.log."  // where does the node's log end?
)

// strayVoters returns the stray voters in an asset's Raft group, unless the group has a leader that
// will remove them.
func (m *assignmentMonitor) strayVoters(a seam.Asset) []string {
	node := m.js.Replica(a).Node
	if node == nil || node.Group() != a.Group {
		return nil
	}
	leaderRemovesThem := len(a.Peers) > 1 && !node.Leaderless()
	if leaderRemovesThem || !m.workarounds.On(workaround.StrayVoters) {
		return nil
	}
	return slices.DeleteFunc(node.VotingPeerNames(), func(id string) bool { return slices.Contains(a.Peers, id) })
}

// evictStrayVoters removes stray voters from a group without a quorum, and starts an election. It does nothing
// until each of the strays has left the cluster or has confirmed that it has no replica. If the asset
// has several peers, none of them may lead or have a newer log than this node.
func (m *assignmentMonitor) evictStrayVoters(ctx context.Context, a seam.Asset, strays []string) error {
	node, meta := m.js.Replica(a).Node, m.js.Meta().Node
	if node == nil || meta == nil || node.Group() != a.Group {
		return nil
	}
	for _, id := range strays {
		confirmedLeft, err := ask[bool](ctx, m.sys, leftGroupSubject+id, a.Group)
		mayHaveReplica := !confirmedLeft && slices.Contains(meta.VotingPeerNames(), id) // it is still in the cluster
		if mayHaveReplica {
			return err // nil if the voter has responded; a later scan asks again
		}
	}
	status, known := m.raft.Status(node) // not known while the server holds the node's lock
	if len(a.Peers) == 1 {
		m.leadership.StepDown(node, leadership.StrayVoter) // the server evicts peers only in a leaderless group
		// A move may have replaced this node in the group with a node that an operator has since removed.
		m.raft.Rejoin(node) // adds this node back to its own list of voters
	} else if !known || !m.allYield(ctx, a.Group, a.Peers, status) {
		return nil
	}
	otherVoters := len(status.Members) - len(strays) - 1 // neither the strays nor this node
	if known && otherVoters >= status.Quorum {
		// The server refuses to evict voters if the other remaining voters could form a quorum without this node.
		return m.countEmptyVotes(a, node, status.Quorum)
	}
	if evicted, err := node.EvictPeers(strays); len(evicted) == 0 {
		return err
	}
	m.workarounds.Count(workaround.StrayVoters)
	m.log.Warn("evicted a Raft voter that has no replica", "account", a.Account, "stream", a.Stream,
		"consumer", a.ConsumerName)
	return m.leadership.Campaign(node, leadership.StrayVoter)
}

// countEmptyVotes lets the votes of peers with empty logs count for this node, and starts an election.
// The server returns to the normal rule after at most five minutes.
func (m *assignmentMonitor) countEmptyVotes(a seam.Asset, node server.RaftNode, quorum int) error {
	if _, _, err := node.RescueQuorum(quorum); err != nil {
		return err
	}
	m.workarounds.Count(workaround.StrayVoters)
	m.log.Warn("a voter has no replica, so the votes of empty logs count for the newest log", "account", a.Account,
		"stream", a.Stream, "consumer", a.ConsumerName)
	return m.leadership.Campaign(node, leadership.StrayVoter)
}

// hasLeft reports whether this node is certain that it is not assigned to a Raft group and runs no
// Raft node for it.
func (m *assignmentMonitor) hasLeft(group string) bool {
	if !m.metaIsCurrent() {
		return false
	}
	return slices.ContainsFunc(m.js.Assets(), func(a seam.Asset) bool {
		return a.Group == group && !slices.Contains(a.Peers, m.self) && m.js.Replica(a).Node == nil
	})
}

// logEnd is the position of the last entry in a node's Raft log. It is sent between nodes as JSON.
type logEnd struct {
	Term, Index uint64
	Leads       bool
}

// yields reports whether the node neither leads nor has a newer log than candidate. A nil logEnd is
// unknown, and does not yield.
func (e *logEnd) yields(candidate seam.RaftStatus) bool {
	if e == nil || e.Leads {
		return false
	}
	if e.Term != candidate.LastTerm {
		return e.Term < candidate.LastTerm
	}
	return e.Index <= candidate.LastIndex
}

// endOfLog returns the end of this node's log for a Raft group, or nil if it is unknown.
func (m *assignmentMonitor) endOfLog(group string) *logEnd {
	if node := seam.RaftNode(m.srv, group); node != nil {
		if s, ok := m.raft.Status(node); ok && s.State != server.Closed {
			return &logEnd{Term: s.LastTerm, Index: s.LastIndex, Leads: s.State == server.Leader}
		}
	}
	return nil
}

// allYield reports whether all the nodes respond and yield to candidate: none of them leads the group or has a newer
// log.
func (m *assignmentMonitor) allYield(ctx context.Context, group string, nodes []string,
	candidate seam.RaftStatus) bool {
	return !slices.ContainsFunc(nodes, func(id string) bool {
		end, err := ask[*logEnd](ctx, m.sys, logEndSubject+id, group)
		return err != nil || !end.yields(candidate)
	})
}

// admitJoiningPeer lets this node campaign if it is still joining a group but has the newest log.
//
// A new peer may not campaign until a leader has confirmed it, and a restart can make the server
// forget the confirmation. If the leader is then lost, the peer with the newest log neither campaigns
// nor votes for another.
func (m *assignmentMonitor) admitJoiningPeer(ctx context.Context, a seam.Asset) {
	node := seam.RaftNode(m.srv, a.Group)
	if node == nil {
		return
	}
	status, _ := m.raft.Status(node) // zero if the node is locked, so the next scan tries again
	if !status.Joining || status.LastIndex == 0 || !m.workarounds.On(workaround.StrayVoters) {
		return
	}
	if m.allYield(ctx, a.Group, a.Peers, status) && m.raft.AllowCampaign(node, status) {
		m.workarounds.Count(workaround.StrayVoters)
		m.log.Warn("letting a joining Raft peer campaign: it has the newest log and there is no leader",
			"account", a.Account, "stream", a.Stream, "consumer", a.ConsumerName)
	}
}
