package compare

import (
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
)

// This file has the rules for a stream or consumer that is migrating: being scaled or moved.
//
// A migration can wait for a held replica. For example, nats-server drops a stream's old replicas only after each
// consumer has a leader on a node that stays, and a replica that differs may not lead. So comparisons and resyncs
// must not wait for the migration, or neither would end. Every voter that is current answers as usual. But only a
// replica that needs a verdict begins a comparison; all others wait until the group is stable.
//
// The replicas of a migrating work queue or interest stream differ for good reasons. Consumers leave a node before
// their stream does, and arrive after it, so some replicas do not see the acks. In such a stream a missing message
// counts only if it was certainly lost, or if a held replica cannot explain its absence; see countLoss.

// migrationRetry is the longest pause between two checks of a migrating replica that needs a resync. A leader that
// is to hand over to a fenced replica steps down again and again, so most checks fail for lack of a leader.
const migrationRetry = 100 * time.Millisecond

var errMigrating = errors.New("the replica is being scaled or moved")

// needsVerdict reports whether a replica is held until it has been compared, or another node has seen it differ.
func (c *Comparer) needsVerdict(r *replica) (needed bool) {
	c.update(func() { needed = r.finding != nil || len(r.suspected) > 0 })
	return needed || r.stream == nil && c.Probation.Holds(r.Machine())
}

// hasAllConsumers reports whether this node has a replica of every consumer whose acks remove the stream's messages.
func (c *Comparer) hasAllConsumers(r *replica) bool {
	local := len(r.removers())
	return local > 0 && local == len(c.js.ConsumerNames(r.asset.Account, r.asset.Stream))
}

// mustExplainGaps reports whether a replica is to get back the messages that it lacks for no known reason.
//
// A replica cannot prove that it has lost the oldest messages of an interest stream, since acks remove those without
// a trace. If a scale-down keeps only that replica, the consumers have already left the other nodes, so no replica
// can tell whether the messages are needed. Copying an acknowledged message is harmless; dropping a needed one is not.
//
// One resync brings back all that was lost. Later gaps do not count, or a replica that skips new messages because its
// consumers have not arrived would never agree, and the migration would not end.
func (c *Comparer) mustExplainGaps(r *replica) bool {
	var resynced bool
	c.update(func() { resynced = r.replaced })
	return !resynced && c.needsVerdict(r)
}

// countLoss counts a missing message if a replica that knows all acks still needs it. Unless a replica has removed
// the message, it also counts if one testifies that it has lost it, or if this node's replica must explain its gaps
// and cannot.
func (o *round) countLoss(seq uint64, sums []uint64, said testimonies) {
	unexplainedGap := o.explainsGaps && said != nil && said[o.own].Absent == absence.Unseen
	lost := (said.give(absence.Lost) || unexplainedGap) && !said.give(absence.Removed)
	for i, sum := range sums {
		lost = lost || o.knowsAcks[i] && sum >= present
	}
	if !lost || slices.Contains(sums, moot) || o.evicted.Has(seq) || !slices.Contains(sums, absent) {
		o.unproven.Add(seq, seq)
		return
	}
	// A replica of an interest stream without its consumers reports every message as acked, and sends no checksum.
	// So the vote is only about who has the message.
	presence := make([]uint64, len(sums))
	for i, sum := range sums {
		if sum != absent {
			presence[i] = present
		}
	}
	o.vote(seq, presence, said)
}
