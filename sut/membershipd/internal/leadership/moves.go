package leadership

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file moves Raft leaders, by step-downs and campaigns, and records each move with its Reason for the log and
// the metrics (journal.go). The methods whose names end in Now change the Raft node's state directly through
// package seam, which exposes nats-server's internals. They take the status on which the caller has based its
// decision, and do nothing if it is outdated.

const (
	// campaignTimeout is how long after Campaign an election is attributed to it, and not to the server's own timer.
	campaignTimeout      = 3 * time.Second
	campaignPollInterval = 50 * time.Millisecond
)

// StepDown makes a leader hand over to the successor, or to any peer, and reports whether the Raft node was the
// leader. It takes no stream or consumer lock.
func (o *Owner) StepDown(node server.RaftNode, reason Reason, successor ...string) bool {
	led := node.StepDown(successor...) == nil
	if led {
		o.record(reason, stepDown, node.Group())
	}
	return led
}

// StepDownNow makes a leader a follower without appending to its log, so it names no successor. It returns false if
// the Raft node's state has changed since status was read.
func (o *Owner) StepDownNow(raft *seam.Raft, node server.RaftNode, status seam.RaftStatus, reason Reason) bool {
	done := raft.StepDown(node, status)
	if done {
		o.record(reason, stepDown, node.Group())
	}
	return done
}

// Campaign makes a Raft node's election timer expire within 0.8 s, nats-server's maxCampaignTimeout. It fails on a
// leader.
func (o *Owner) Campaign(node server.RaftNode, reason Reason) error {
	term := node.Term()
	// Do not use CampaignImmediately. It sets raft.maybeLeader, with which nats-server counts the votes of peers with
	// empty logs, so a replica that lacks committed entries could win.
	err := node.Campaign()
	if err == nil && o != nil { // a nil Owner moves leaders, but records nothing
		if _, watched := o.candidates.LoadOrStore(node, true); !watched {
			go o.watchCampaign(node, term, reason)
		}
	}
	return err
}

// watchCampaign records a campaign only if it really takes place, meaning that the Raft node votes for itself in a
// later term. It does not if it hears a leader, is asked for its vote first, or is kept from leading by [Owner.Hold].
func (o *Owner) watchCampaign(node server.RaftNode, term uint64, reason Reason) {
	defer o.candidates.Delete(node)
	for began := time.Now(); node.Term() == term && time.Since(began) < campaignTimeout; {
		select {
		case <-node.QuitC():
			return
		case <-time.After(campaignPollInterval):
		}
	}
	if raft := seam.RaftOf(o.srv); raft != nil {
		if s := raft.AwaitStatus(node); s.Term > term && s.Vote == node.ID() {
			o.record(reason, campaign, node.Group())
		}
	}
}

// CampaignNow makes an eligible Raft node's election timer expire immediately. It returns false if the node's state
// has changed since status was read.
func (o *Owner) CampaignNow(raft *seam.Raft, node server.RaftNode, status seam.RaftStatus, reason Reason) bool {
	begun := raft.Campaign(node, status)
	if begun {
		o.record(reason, campaign, node.Group())
	}
	return begun
}

// RecordAPIStepDown records that a leader has stepped down because this node asked it to through the JetStream API.
func (o *Owner) RecordAPIStepDown(a seam.Asset, reason Reason) {
	o.record(reason, apiRequest, a.Name())
}

// ResignAll makes all of the server's Raft nodes step down and never lead again, and returns them.
func (o *Owner) ResignAll(reason Reason) []server.RaftNode {
	o.stopping.Store(true)
	nodes := o.raftNodes()
	for _, node := range nodes {
		node.SetObserver(true)
		o.StepDown(node, reason)
	}
	return nodes
}

// RecordShutdown records the step-downs that the server is about to perform as it stops, and keeps a later
// [Owner.Release] from letting a replica lead. Call it before stopping the server. It records nothing after an earlier
// RecordShutdown or ResignAll.
func (o *Owner) RecordShutdown(reason Reason) {
	defer o.flush(nameLookupTimeoutAtStop) // the process may exit before the journal's timer fires
	if o.stopping.Swap(true) {
		return
	}
	for _, node := range o.raftNodes() {
		if node.State() == server.Leader {
			o.record(reason, stepDown, node.Group())
		}
	}
}

// StopRaft stops all Raft nodes, so that they take no snapshots when the server shuts down.
func (o *Owner) StopRaft(reason Reason) {
	o.RecordShutdown(reason)
	seam.StopRaft(o.srv)
}

func (o *Owner) raftNodes() []server.RaftNode {
	if raft := seam.RaftOf(o.srv); raft != nil {
		return raft.Groups()
	}
	return nil
}
