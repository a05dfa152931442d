package leadership

import (
	"errors"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file imposes and lifts each effect in nats-server.
//
// The server also uses observer mode and paused logs itself, for example after a write error or during a catch-up.
// Lifting an effect must not undo that, so a hold records in setByUs whether the daemon set the flag.

// An effect is what a reason withholds from a replica.
type effect string

const (
	lead       effect = "lead"        // the Raft node does not campaign; a leader stays until it steps down
	applying   effect = "applying"    // a follower only stores its log, and does not campaign
	directGets effect = "direct gets" // the stream leaves direct gets to its other replicas
	deliveries effect = "deliveries"  // the stream's unreplicated consumers pause
)

var errLeads = errors.New("the replica leads its group")

// A target identifies a hold: one effect on either a Raft node or a stream. The two are kept apart because a stream
// can outlive its Raft node.
type target struct {
	effect effect
	node   server.RaftNode
	stream seam.Machine
}

// targetOf returns the effect's target for a replica. It returns false if the effect does not apply, because the
// replica has no Raft node or is not a stream.
func (e effect) targetOf(m seam.Member) (target, bool) {
	if e == lead || e == applying {
		return target{effect: e, node: m.Node}, m.Node != nil
	}
	return target{effect: e, stream: m.StreamReplica()}, m.IsStream()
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
func (h *hold) impose(m seam.Member, reason Reason) error {
	switch h.effect {
	case lead:
		if !seam.IsObserver(h.node) {
			h.node.SetObserver(true)
			h.setByUs = true
		}
	case applying:
		return h.pauseLog(reason)
	case directGets:
		m.StopDirectGets()
	case deliveries:
		h.pauses.Set(m, true)
	}
	return nil
}

// pauseLog stops a Raft node from applying entries. It fails on a leader, except for Restore.
func (h *hold) pauseLog(reason Reason) error {
	switch {
	case reason == Restore: // the node that receives a restore is the leader
		seam.PauseOnceFollower(h.node)
	case h.node.State() == server.Leader:
		return errLeads
	case seam.IsApplyPaused(h.node) && !h.setByUs: // the server has paused it, and will resume it
		return nil
	default:
		if err := h.node.PauseApply(); err != nil {
			return err
		}
	}
	h.setByUs = true
	return nil
}

// lift ends an effect, unless the server needs it too: it set the flag itself, has had a write error, or is
// stopping.
func (o *Owner) lift(h *hold, m seam.Member) {
	switch h.effect {
	case lead:
		if h.setByUs && m.WriteErr() == nil && !o.stopping.Load() {
			h.node.SetObserver(false)
		}
	case applying:
		if h.setByUs {
			h.node.ResumeApply()
		}
	case directGets:
		if err := m.ResumeDirectGets(); err != nil && !h.closed() {
			o.journal.log.Warn("this node's replica does not answer direct gets", "stream", h.stream.Config().Name,
				"error", err)
		}
	case deliveries:
		h.pauses.Set(m, false)
	}
}
