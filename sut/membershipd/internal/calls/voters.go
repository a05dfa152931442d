package calls

import (
	"cmp"
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Questions about a Raft group. The id of a node follows.
const (
	leftSubject = "unibus.assignment.left." // whether the node has left it
	logSubject  = "unibus.assignment.log."  // where its log ends
)

// strayVoters returns the voters in the Raft group of an asset that are not assigned to it, and that no leader will
// remove.
//
// A scale-down can overtake a scale-up: the leader reports itself as the only member while its proposal to add
// a peer is still queued. That peer deletes its replica, and then counts in a quorum of two.
//
// A member can also miss the removal of a peer, and then be the only one whose log outlives a restart. Empty votes
// elect it only if all members that it knows have voted.
func (m *mender) strayVoters(a seam.Asset) []string {
	node := m.js.Replica(a).Node
	if node == nil || node.Group() != a.Group {
		return nil
	}
	leaderRemovesThem := len(a.Peers) > 1 && !node.Leaderless()
	if leaderRemovesThem || !m.set.On(workaround.StrayVoters) {
		return nil
	}
	return slices.DeleteFunc(node.VotingPeerNames(), func(id string) bool { return slices.Contains(a.Peers, id) })
}

// evict removes voters without a quorum, once each has left the cluster or has confirmed that it has no replica.
func (m *mender) evict(ctx context.Context, a seam.Asset, voters []string) error {
	node, meta := m.js.Replica(a).Node, m.js.Meta().Node
	if node == nil || meta == nil || node.Group() != a.Group {
		return nil
	}
	for _, id := range voters {
		left, err := ask[bool](ctx, m.sys, leftSubject+id, a.Group)
		if !left && slices.Contains(meta.VotingPeerNames(), id) {
			return err
		}
	}
	own, known := m.raft.Status(node)
	if len(a.Peers) == 1 {
		m.owner.StepDown(node, leadership.StrayVoter) // the server evicts only without a leader
		// A move may have replaced this node with one that an operator has removed since.
		m.raft.Rejoin(node)
	} else if !known || !m.allYield(ctx, a.Group, a.Peers, own) {
		return nil
	}
	if others := len(own.Members) - len(voters) - 1; known && others >= own.Quorum {
		return m.countEmptyVotes(a, node, own.Quorum) // the server refuses to evict from such a group
	}
	if evicted, err := node.EvictPeers(voters); len(evicted) == 0 {
		return err
	}
	m.set.Count(workaround.StrayVoters)
	m.log.Warn("a voter without a replica is evicted", "account", a.Account, "stream", a.Stream,
		"consumer", a.ConsumerName)
	return m.owner.Campaign(node, leadership.StrayVoter)
}

// countEmptyVotes lets members with empty logs elect this one. The server ends that after five minutes at most.
func (m *mender) countEmptyVotes(a seam.Asset, node server.RaftNode, quorum int) error {
	if _, _, err := node.RescueQuorum(quorum); err != nil {
		return err
	}
	m.set.Count(workaround.StrayVoters)
	m.log.Warn("a voter has no replica, so the votes of empty logs count for the newest log", "account", a.Account,
		"stream", a.Stream, "consumer", a.ConsumerName)
	return m.owner.Campaign(node, leadership.StrayVoter)
}

func (m *mender) hasLeft(group string) bool {
	if !m.current() {
		return false
	}
	return slices.ContainsFunc(m.js.Assets(), func(a seam.Asset) bool {
		return a.Group == group && !slices.Contains(a.Peers, m.self) && m.js.Replica(a).Node == nil
	})
}

// logEnd is a node's last entry in the log of a Raft group.
type logEnd struct {
	Term, Index uint64
	Leads       bool
}

// yields reports whether a node leaves the lead to a member. A nil end is unknown.
func (e *logEnd) yields(to seam.RaftStatus) bool {
	return e != nil && !e.Leads && cmp.Or(cmp.Compare(e.Term, to.LastTerm), cmp.Compare(e.Index, to.LastIndex)) <= 0
}

func (m *mender) endOfLog(group string) *logEnd {
	if node := seam.RaftNode(m.srv, group); node != nil {
		if s, ok := m.raft.Status(node); ok && s.State != server.Closed {
			return &logEnd{s.LastTerm, s.LastIndex, s.State == server.Leader}
		}
	}
	return nil
}

// allYield reports whether all these nodes answer, and none leads the group or has a newer log than that member.
func (m *mender) allYield(ctx context.Context, group string, nodes []string, to seam.RaftStatus) bool {
	return !slices.ContainsFunc(nodes, func(id string) bool {
		end, err := ask[*logEnd](ctx, m.sys, logSubject+id, group)
		return err != nil || !end.yields(to)
	})
}

// admit lets a new member campaign if it has the newest log.
//
// The server waits for a leader to confirm a new member, and can forget that in a restart. If the leader is lost
// then, a member with the newest log neither campaigns nor votes for another.
func (m *mender) admit(ctx context.Context, a seam.Asset) {
	node := seam.RaftNode(m.srv, a.Group)
	if node == nil {
		return
	}
	own, _ := m.raft.Status(node)
	if !own.Joining || own.LastIndex == 0 || !m.set.On(workaround.StrayVoters) {
		return
	}
	if m.allYield(ctx, a.Group, a.Peers, own) && m.raft.Admit(node, own) {
		m.set.Count(workaround.StrayVoters)
		m.log.Warn("a new member has the newest log and no leader, so it may campaign", "account", a.Account,
			"stream", a.Stream, "consumer", a.ConsumerName)
	}
}
