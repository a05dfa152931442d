package leadership

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	campaignWithin = 3 * time.Second // a later campaign is that of the server's own timer
	campaignPoll   = 50 * time.Millisecond
)

// StepDown hands the lead to the successor, or to any member. It reports whether this one led. It takes no lock of a
// stream or a consumer.
func (o *Owner) StepDown(node server.RaftNode, why Reason, successor ...string) bool {
	led := node.StepDown(successor...) == nil
	if led {
		o.record(why, stepDown, node.Group())
	}
	return led
}

// StepDownNow makes a leader a follower, and writes nothing to its log. It returns false if the status is outdated.
func (o *Owner) StepDownNow(raft *seam.Raft, node server.RaftNode, was seam.RaftStatus, why Reason) bool {
	done := raft.StepDown(node, was)
	if done {
		o.record(why, stepDown, node.Group())
	}
	return done
}

// Campaign lets a member's election timer expire within 0.8 s. It fails on a leader.
func (o *Owner) Campaign(node server.RaftNode, why Reason) error {
	term := node.Term()
	err := node.Campaign() // after CampaignImmediately it would count the votes of empty logs for good
	if err == nil && o != nil {
		if _, watched := o.candidates.LoadOrStore(node, true); !watched {
			go o.watchCampaign(node, term, why)
		}
	}
	return err
}

// watchCampaign records a campaign if the member votes for itself in a later term. It does not if it is held, hears a
// leader, or is asked for its vote first.
func (o *Owner) watchCampaign(node server.RaftNode, term uint64, why Reason) {
	defer o.candidates.Delete(node)
	for began := time.Now(); node.Term() == term && time.Since(began) < campaignWithin; {
		select {
		case <-node.QuitC():
			return
		case <-time.After(campaignPoll):
		}
	}
	if raft := seam.OpenRaft(o.srv); raft != nil {
		if s := raft.AwaitStatus(node); s.Term > term && s.Vote == node.ID() {
			o.record(why, campaign, node.Group())
		}
	}
}

// CampaignNow lets an eligible member's election timer expire now. It returns false if the status is outdated.
func (o *Owner) CampaignNow(raft *seam.Raft, node server.RaftNode, was seam.RaftStatus, why Reason) bool {
	begun := raft.Campaign(node, was)
	if begun {
		o.record(why, campaign, node.Group())
	}
	return begun
}

// Requested records that a leader has stepped down because this node called JetStream's API.
func (o *Owner) Requested(a seam.Asset, why Reason) { o.record(why, request, a.Name()) }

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

// Stopping must precede a stop in which the server itself gives up the lead of all groups. The first reason counts.
func (o *Owner) Stopping(why Reason) {
	defer o.flush(namesWithinAtStop) // the process may end before the timer
	if o.stopping.Swap(true) {
		return
	}
	for _, node := range o.groups() {
		if node.State() == server.Leader {
			o.record(why, stepDown, node.Group())
		}
	}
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
