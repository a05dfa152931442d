package compare

import (
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
)

// This file adapts the comparison of replicas to a stream or consumer that is migrating: being scaled or moved.
// Replicas are compared in rounds (round.go), and a replica that differs is resynced from its peers.
//
// A migration can wait for a replica that is fenced (known to differ) or on probation (not compared since it
// returned). For example, nats-server drops a stream's old replicas only after each consumer has a leader on a node
// that stays, and a replica that differs may not lead. So comparisons and resyncs must not wait for the migration, or
// neither would end. Every comparable voter responds as usual, but only a replica that needs a verdict begins a round.
// All others wait until the group is stable.
//
// The replicas of a migrating work queue or interest stream differ for good reasons. Consumers leave a node before
// their stream does, and arrive after it, so some replicas do not see the acks. In such a stream a missing message
// counts only in the cases that classifyMigrating lists.

// migrationRetryDelay is the longest delay between two checks of a migrating replica that needs a resync. A leader
// that is to hand over to a fenced replica steps down again and again, so most checks fail for lack of a leader.
const migrationRetryDelay = 100 * time.Millisecond

var errMigrating = errors.New("the replica is being scaled or moved")

// needsVerdict reports whether a replica has a confirmed difference (a finding), is suspected of differing, or is on
// probation.
func (c *Comparer) needsVerdict(r *replica) (needed bool) {
	c.withLock(func() { needed = r.finding != nil || len(r.suspectSeqs) > 0 })
	return needed || r.isStream() && c.onProbation(r)
}

// hasAllConsumers reports whether this node has a replica of every consumer whose acks remove the stream's messages.
func (c *Comparer) hasAllConsumers(r *replica) bool {
	local := len(r.removingConsumers())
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
	c.withLock(func() { resynced = r.resyncUnconfirmed })
	return !resynced && c.needsVerdict(r)
}

// classifyMigrating replaces classify while a work queue or interest stream migrates. It votes on a missing message
// only if:
//
//   - a replica that has seen all acks still needs the message; or
//   - no replica has removed the message, and either one replica has lost it, or the local replica must explain
//     its gaps and cannot (see mustExplainGaps).
//
// It adds all other differences to rd.unprovenSeqs. digests says what each replica has at seq (digest.go). ev, which
// may be nil, says why each lacks the message: it removed the message on purpose, has provably lost it, or does not
// know (absence.Unseen).
func (rd *round) classifyMigrating(seq uint64, digests []uint64, ev evidenceList) {
	unexplainedGap := rd.mustExplainGaps && ev != nil && ev[rd.self].Absent == absence.Unseen
	lost := (ev.hasReason(absence.Lost) || unexplainedGap) && !ev.hasReason(absence.Removed)
	// A digest of digestPresent or more is a message that is neither acknowledged nor expiring.
	for i, digest := range digests {
		lost = lost || rd.knowsAcks[i] && digest >= digestPresent
	}
	expiring := slices.Contains(digests, digestIrrelevant)
	someReplicaLacks := slices.Contains(digests, digestAbsent)
	// Healthy replicas expire and evict messages at their own pace (evictions.go), so neither proves a loss.
	if !lost || expiring || rd.evictedSeqs.Has(seq) || !someReplicaLacks {
		rd.addUnproven(seq, digests, ev)
		return
	}
	// A replica of an interest stream without its consumers reports every message as acked, and sends no checksum.
	// So the vote is only about who has the message.
	presence := make([]uint64, len(digests))
	for i, digest := range digests {
		if digest != digestAbsent {
			presence[i] = digestPresent
		}
	}
	rd.vote(seq, presence, ev)
}
