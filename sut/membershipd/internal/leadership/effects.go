package leadership

import (
	"errors"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file holds a replica of a stream or consumer back, for example while it may be outdated, by switching off one
// of its functions inside nats-server. Such a restriction is an effect, and a hold is one effect on one replica
// (holds.go). A [Reason] says why the daemon asks for the hold.
//
// The server also uses observer mode and paused logs itself, for example after a write error or during a catch-up.
// Lifting an effect must not undo that, so a hold records in ownsRaftFlag whether the daemon set the flag.

// An effect is a function of a replica that the daemon can switch off.
type effect string

const (
	noLeading    effect = "lead"        // the Raft node does not campaign; a leader stays until it steps down
	noApplying   effect = "applying"    // a follower only stores its log, and does not campaign
	noDirectGets effect = "direct gets" // the stream leaves direct gets to its other replicas
	noDeliveries effect = "deliveries"  // the stream's unreplicated consumers pause
)

var errLeads = errors.New("the replica leads its group")

// A target identifies a hold: one effect on either a Raft node or a stream. The two are kept apart because a stream
// can outlive its Raft node.
type target struct {
	effect effect
	node   server.RaftNode
	stream seam.Machine // this server's replica of the stream
}

// targetOf returns the effect's target for a replica. It returns false if the effect does not apply, because the
// replica has no Raft node or is not a stream.
func (e effect) targetOf(replica seam.Member) (target, bool) {
	if e == noLeading || e == noApplying {
		return target{effect: e, node: replica.Node}, replica.Node != nil
	}
	return target{effect: e, stream: replica.StreamReplica()}, replica.IsStream()
}

// closed reports whether the target's Raft node or stream has stopped. It takes no lock, so it may be called under
// Owner.mu.
func (t target) closed() bool {
	if t.node != nil {
		return t.node.State() == server.Closed
	}
	return t.stream.Closed()
}

// impose begins or renews the effect.
func (h *hold) impose(replica seam.Member, reason Reason) error {
	switch h.effect {
	case noLeading:
		if !seam.IsObserver(h.node) { // a Raft node in observer mode does not campaign
			h.node.SetObserver(true)
			h.ownsRaftFlag = true
		}
	case noApplying:
		return h.pauseLog(reason)
	case noDirectGets:
		replica.StopDirectGets()
	case noDeliveries:
		h.pausedConsumers.Set(replica, true) // pause the consumers
	}
	return nil
}

// pauseLog stops a Raft node from applying entries. It fails on a leader, except for Restore.
func (h *hold) pauseLog(reason Reason) error {
	switch {
	case reason == Restore:
		// The node that receives a restore is the leader, which PauseApply refuses. PauseOnceFollower lets it work while
		// it leads, and pauses it once it has lost the leadership.
		seam.PauseOnceFollower(h.node)
	case h.node.State() == server.Leader:
		return errLeads
	case seam.IsApplyPaused(h.node) && !h.ownsRaftFlag: // the server has paused it, and will resume it
		return nil
	default:
		if err := h.node.PauseApply(); err != nil {
			return err
		}
	}
	h.ownsRaftFlag = true
	return nil
}

// lift ends an effect. It leaves observer mode or a paused log in place if the server set that flag itself. Observer
// mode also stays after a write error, and while the server is stopping.
func (o *Owner) lift(h *hold, replica seam.Member) {
	switch h.effect {
	case noLeading:
		if h.ownsRaftFlag && replica.WriteErr() == nil && !o.stopping.Load() {
			h.node.SetObserver(false)
		}
	case noApplying:
		if h.ownsRaftFlag {
			h.node.ResumeApply()
		}
	case noDirectGets:
		if err := replica.ResumeDirectGets(); err != nil && !h.closed() {
			o.journal.log.Warn("this node's replica does not answer direct gets", "stream", h.stream.Config().Name,
				"error", err)
		}
	case noDeliveries:
		h.pausedConsumers.Set(replica, false) // resume the consumers
	}
}
