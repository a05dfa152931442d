package probation

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A stream replica that returns is on probation until it has been compared with its peers, and is fenced if it turns
// out to differ. It may lack messages, so this file keeps its consumers from leading, with one exception.
//
// A consumer with one replica has no Raft group. To move or scale it, nats-server creates a group with that replica as
// the only voter. That Raft node must lead to add the next peer and to hand over its state, and the stream's own move
// waits for it. If it could not lead, an operator could not remove a bad replica that is not resynced, as with
// --on-corruption halt. So it may lead until the move ends. It stays paused meanwhile; see [seam.PausedConsumers].
//
// A consumer that moves to this node gets no exception. It keeps running on its old node until the probation ends.

// A heldConsumer is this node's replica of a consumer whose stream is on probation.
type heldConsumer struct {
	seam.Member
	mayLead bool // it may lead, because it is or was the only voter
}

// mustHandOver reports whether the exception applies: the consumer is the only voter, or was and is still migrating.
func (c *heldConsumer) mustHandOver() bool {
	return seam.OnlyVoter(c.Node) || (c.mayLead && c.Migrating())
}

// keepFromLeading stops a consumer from campaigning, but does not make it step down. It returns false if the consumer
// may lead after all, or if the probation has ended.
func (r *replica) keepFromLeading(consumer seam.Member) (held bool) {
	r.unlessReleased(func() { // runs under r.mu
		i := slices.IndexFunc(r.consumers, func(c *heldConsumer) bool { return c.Node == consumer.Node })
		if i < 0 {
			i = len(r.consumers)
			r.consumers = append(r.consumers, &heldConsumer{Member: consumer, mayLead: seam.OnlyVoter(consumer.Node)})
		}
		held = !r.consumers[i].mayLead
		if held {
			r.hold(consumer)
		}
	})
	return held
}

// reviewConsumers grants and revokes the exception as the consumers' groups change. A consumer becomes the only
// voter when an operator removes its peers. It still leads at the end of a scale-up, and must step down then.
func (r *replica) reviewConsumers() {
	r.unlessReleased(func() {
		for _, c := range r.consumers {
			if c.Node.State() == server.Closed || c.mayLead == c.mustHandOver() {
				continue
			}
			c.mayLead = !c.mayLead
			if c.mayLead {
				r.owner.Release(c.Member, leadership.Probation)
			} else {
				r.hold(c.Member)
				r.owner.StepDown(c.Node, leadership.Probation)
			}
		}
	})
}

// onConsumerStart holds a consumer's new Raft node if its stream is on probation or fenced.
//
// The fence can take up to a second to reach the new Raft node. That is enough for a move to make it the leader,
// which drops the pending messages that the replica lacks. So a fenced replica begins a probation, which ends with
// the fence.
func (mgr *Manager) onConsumerStart(e seam.Event) {
	r := mgr.holdIfStarting(e) // the stream's probation, or nil
	stream, ok := seam.FindStream(mgr.Server, e.Account, e.Stream)
	if r == nil && ok && mgr.Leadership.Holds(stream.Member(), leadership.ReplicaDiffers) { // the stream is fenced
		r, _ = mgr.beginProbation(e.Account, stream)
	}
	node := seam.RaftNode(mgr.Server, e.Group)
	if r != nil && node != nil && r.keepFromLeading(r.local.ConsumerMember(e.Consumer, node)) {
		mgr.Leadership.StepDown(node, leadership.Probation) // the preferred leader of a new group may have won already
	}
}
