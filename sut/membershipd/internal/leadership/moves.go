package leadership

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// StepDown hands the lead to the successor, or to any member. It reports whether this one led. It takes no lock of a
// stream or a consumer.
func (o *Owner) StepDown(node server.RaftNode, why Reason, successor ...string) bool {
	led := node.StepDown(successor...) == nil
	return led
}

// StepDownNow makes a leader a follower, and writes nothing to its log. It returns false if the status is outdated.
func (o *Owner) StepDownNow(raft *seam.Raft, node server.RaftNode, was seam.RaftStatus, why Reason) bool {
	done := raft.StepDown(node, was)
	return done
}

// Campaign lets a member's election timer expire within 0.8 s. It fails on a leader.
func (o *Owner) Campaign(node server.RaftNode, why Reason) error {
	return node.Campaign() // after CampaignImmediately it would count the votes of empty logs for good
}

// CampaignNow lets an eligible member's election timer expire now. It returns false if the status is outdated.
func (o *Owner) CampaignNow(raft *seam.Raft, node server.RaftNode, was seam.RaftStatus, why Reason) bool {
	begun := raft.Campaign(node, was)
	return begun
}

// Resign gives up the lead of all groups for good, and returns their members.
func (o *Owner) Resign(why Reason) []server.RaftNode {
	o.stopping.Store(true)
	groups := o.groups()
	for _, node := range groups {
		node.SetObserver(true)
		o.StepDown(node, why)
	}
	return groups
}

// Stopping must precede a stop in which the server itself gives up the lead of all groups.
func (o *Owner) Stopping(why Reason) {
	o.stopping.Store(true)
}

// StopRaft ends all groups, so that they take no snapshots when the server stops.
func (o *Owner) StopRaft(why Reason) {
	o.Stopping(why)
	seam.StopRaft(o.srv)
}

func (o *Owner) groups() []server.RaftNode {
	if raft := seam.OpenRaft(o.srv); raft != nil {
		return raft.Groups()
	}
	return nil
}
