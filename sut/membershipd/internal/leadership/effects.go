package leadership

import (
	"errors"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// An effect is what a reason withholds from a replica.
type effect string

const (
	lead       effect = "lead"        // the member is an observer; one that leads goes on until it steps down
	applying   effect = "applying"    // as a follower, the member only stores its log, and does not campaign
	directGets effect = "direct gets" // the stream leaves them to its other replicas
	deliveries effect = "deliveries"  // the stream's consumers with one replica pause
)

var errLeads = errors.New("the replica leads its group")

// A target is one effect on either a Raft member or a stream. A stream can outlive its member.
type target struct {
	effect effect
	node   server.RaftNode
	stream seam.Machine
}

// on returns false if the replica lacks the part that the effect concerns.
func (e effect) on(m seam.Member) (target, bool) {
	if e == lead || e == applying {
		return target{effect: e, node: m.Node}, m.Node != nil
	}
	return target{effect: e, stream: m.Machine()}, m.IsStream()
}

// closed takes no lock.
func (t target) closed() bool {
	if t.node != nil {
		return t.node.State() == server.Closed
	}
	return t.stream.Closed()
}

// impose begins or renews the effect.
func (h *hold) impose(m seam.Member, why Reason) error {
	switch h.effect {
	case lead:
		if !seam.Observes(h.node) {
			h.node.SetObserver(true)
			h.ours = true
		}
	case applying:
		return h.pauseLog(why)
	case directGets:
		m.StopDirectGets()
	case deliveries:
		h.pauses.Set(m, true)
	}
	return nil
}

func (h *hold) pauseLog(why Reason) error {
	switch {
	case why == Restore: // its receiver leads
		seam.HoldFollower(h.node)
	case h.node.State() == server.Leader:
		return errLeads
	case seam.Paused(h.node) && !h.ours:
		return nil
	default:
		if err := h.node.PauseApply(); err != nil {
			return err
		}
	}
	h.ours = true
	return nil
}

// lift ends an effect, unless the server wants it too.
func (o *Owner) lift(h *hold, m seam.Member) {
	switch h.effect {
	case lead:
		if h.ours && m.WriteErr() == nil && !o.stopping.Load() {
			h.node.SetObserver(false)
		}
	case applying:
		if h.ours {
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
