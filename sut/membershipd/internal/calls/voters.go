package calls

import (
	"context"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

// leftSubject asks a node whether it has left a Raft group. Its id follows.
const leftSubject = "unibus.assignment.left."

// strayVoters returns the other voters in the Raft group of an asset that is assigned to this node alone.
//
// A scale-down can overtake a scale-up: the leader reports itself as the only member while its proposal to add
// a peer is still queued. That peer deletes its replica, and then counts in a quorum of two.
func (m *mender) strayVoters(a unexported.Asset) []string {
	if len(a.Peers) != 1 {
		return nil // a larger group keeps its quorum, and removes the peer itself
	}
	node := m.js.Replica(a).Node
	if node == nil || node.Group() != a.Group {
		return nil
	}
	return slices.DeleteFunc(node.VotingPeerNames(), func(id string) bool { return id == m.self })
}

// evict removes voters without a quorum, once each has confirmed that it has no replica.
func (m *mender) evict(ctx context.Context, a unexported.Asset, voters []string) error {
	for _, id := range voters {
		if left, err := ask[bool](ctx, m.sys, leftSubject+id, a.Group); !left {
			return err
		}
	}
	node := m.js.Replica(a).Node
	if node == nil || node.Group() != a.Group {
		return nil
	}
	_ = node.StepDown() // it fails unless this node leads; the server evicts only without a leader
	if _, err := node.EvictPeers(voters); err != nil {
		return err
	}
	m.log.Warn("a voter without a replica is evicted", "account", a.Account, "stream", a.Stream,
		"consumer", a.ConsumerName)
	return node.Campaign() // after CampaignImmediately it would count the votes of empty logs for good
}

func (m *mender) hasLeft(group string) bool {
	return m.current() && slices.ContainsFunc(m.js.Assets(), func(a unexported.Asset) bool {
		return a.Group == group && !slices.Contains(a.Peers, m.self) && m.js.Replica(a).Node == nil
	})
}
