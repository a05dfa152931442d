package compare

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// The replicas of a stream compare their contents, and vote on which of them is wrong. This file fences the local
// replicas that differ, so that clients do not read from them. A fenced replica and its stream's local consumers do not
// lead, and the stream answers no direct gets. Once the vote is decided, the stream's unreplicated consumers pause too.
// A fenced replica still takes part in Raft elections and stores log entries, so the group keeps its quorum.
//
// The fenced replica may have the longest Raft log, in which case no other replica can win an election. So if a
// quorum is up but has had no leader for fenceWaiverTimeout, the fenced replica may lead until another replica has
// caught up. A consumer that is the only voter of its group may lead too.
//
// Package leadership enforces these restrictions. Each is a hold on a replica, with its own reason:
//
//	Fence           the replica does not lead
//	ReplicaDiffers  the stream answers no direct gets
//	Outvoted        the stream's unreplicated consumers are paused

// fenceWaiverTimeout is how long a quorum may be without a leader before a fenced replica is allowed to lead. It is
// longer than an election takes.
const fenceWaiverTimeout = 10 * time.Second

// A fence is the state of one fenced replica.
type fence struct {
	// waiverClockStart is reset whenever fenceMayBlockElection is false. The fence is waived once it is older than
	// fenceWaiverTimeout.
	waiverClockStart time.Time
	waived           bool // the replica may lead despite the fence
}

// updateFences fences the replicas whose finding (a confirmed difference from their peers) calls for it, along with
// their consumers, and lifts all other fences. It runs at every poll, which also renews the consumers' pauses.
func (c *Comparer) updateFences() {
	c.fenceMu.Lock()
	defer c.fenceMu.Unlock()
	wanted := map[*replica]bool{} // the replicas to fence; the value says whether the vote is decided
	c.withLock(func() {
		for _, r := range c.replicas {
			// A consumer is fenced by its own finding or by its stream's. r.stream is nil if r is itself a stream.
			for _, cause := range []*replica{r, r.stream} {
				if cause != nil && cause.finding != nil && cause.finding.fenced {
					wanted[r] = cause.finding.fenceIsFinal
				}
			}
		}
	})
	for r := range c.fences {
		if _, stays := wanted[r]; !stays {
			delete(c.fences, r)
			c.setHold(r, leadership.Fence, false)
			c.setHold(r, leadership.Outvoted, false)
			c.setHold(r, leadership.ReplicaDiffers, false)
		}
	}
	for r, decided := range wanted {
		if c.fences[r] == nil {
			c.fences[r] = &fence{waiverClockStart: time.Now()}
		}
		c.setHold(r, leadership.ReplicaDiffers, true)
		c.setHold(r, leadership.Outvoted, decided)
		c.keepFromLeading(r, c.fences[r])
	}
}

// keepFromLeading makes a fenced replica step down and stay a follower, unless its fence is waived.
func (c *Comparer) keepFromLeading(r *replica, f *fence) {
	if status, known := c.raft.Status(r.Node); known {
		if !c.fenceMayBlockElection(r, status) {
			f.waiverClockStart = time.Now()
		}
		waived := time.Since(f.waiverClockStart) > fenceWaiverTimeout
		if waived && !f.waived {
			c.Log.Warn("the group has no leader, so this fenced replica may lead until another has caught up",
				"what", r.name)
		}
		f.waived = waived
	}
	// A consumer's only voter must lead to hand over its state during a scale or move. It delivers nothing if its
	// stream is outvoted, because it is paused then.
	held := !f.waived && (r.isStream() || !seam.OnlyVoter(r.Node))
	c.setHold(r, leadership.Fence, held)
	if held {
		c.Leadership.StepDown(r.Node, leadership.Fence)
	}
}

// fenceMayBlockElection reports whether the group may have no leader unless the fenced replica r leads: a quorum is
// up, r hears no leader, and r has no up-to-date follower to hand over to.
func (c *Comparer) fenceMayBlockElection(r *replica, s seam.RaftStatus) bool {
	up := c.PeersUp() // the other nodes, by name
	nodesUp := 1      // this node
	for _, id := range s.Members {
		if up[c.js.NodeName(id)] {
			nodesUp++
		}
	}
	hasSuccessor := r.Node.Leader() && slices.ContainsFunc(r.Node.Peers(), func(p *server.Peer) bool {
		return p.ID != c.self && p.Current
	})
	hearsLeader := s.State == server.Follower && time.Since(s.LeaderHeardAt) < seam.LeaderSilenceTimeout
	return nodesUp >= s.Quorum && !hearsLeader && !hasSuccessor
}

// setHold adds or removes the replica's hold with the given reason.
func (c *Comparer) setHold(r *replica, why leadership.Reason, held bool) {
	if held {
		_ = c.Leadership.Hold(r.Member, why) // fails only for reasons that pause the log
	} else {
		c.Leadership.Release(r.Member, why)
	}
}
