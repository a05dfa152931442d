package compare

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file handles differences that a stream's limits cause between healthy replicas.
//
// Each replica removes expired and acknowledged messages at its own pace. For example, with max_msgs 10, a write can
// find ten messages on replica A while a TTL has just left nine on replica B. A evicts its oldest message and B
// keeps it. Neither is damaged, and a resync would not last. So the replicas record their evictions (see package
// absence), and a round treats an evicted message as follows:
//
//   - A majority lacks it: there is no vote. If a majority knows that it evicted the message, the others remove it
//     too.
//   - No majority lacks it, and no consumer needs it: there is no vote, and the replicas stay different.
//   - No majority lacks it, and a consumer needs it: the vote takes place, so the replicas that lack it are
//     resynced. This is deferred until all of them are ready; see handleEvictions.
//
// A round is one comparison of a group's replicas (round.go). It votes on each difference, and the losers are
// resynced from their peers. A replica reports an eviction as Known if it has seen it happen, and as Presumed if it
// can only infer it, as after a restart. Wanted lists the messages that the replica is ready to get back.

// evictionQuietPeriod is how long after its last eviction a replica stops counting as being at its limit.
const evictionQuietPeriod = 10 * time.Second

// allowEvictions asks the replicas which of the missing sequences were evicted, and adds the sequences that need no
// vote to rd.evictedSeqs. lacking holds the missing sequences of each replica.
func (rd *round) allowEvictions(ctx context.Context, lacking []seqset.Set) error {
	if !slices.ContainsFunc(rd.surveys, func(resp response) bool { return resp.MayHaveEvictions }) {
		return nil
	}
	for part := range slices.Chunk(seqset.Union(lacking...).Without(rd.evictedSeqs), maxSpans) {
		responses, errs := rd.askAll(ctx, request{Verb: verbEvictions, Spans: part})
		for i, err := range errs {
			// Ignore errors from replicas that reported no evictions: older releases do not know this request.
			if err != nil && rd.surveys[i].MayHaveEvictions {
				return err
			}
		}
		e := rd.classifyEvictions(part, responses, lacking)
		rd.evictedSeqs = seqset.Union(rd.evictedSeqs, e.allowed)
		rd.evictedByMajority = seqset.Union(rd.evictedByMajority, e.byMajority.Without(lacking[rd.self]))
		rd.resyncDeferred = rd.resyncDeferred || len(e.deferred.Intersect(lacking[rd.self])) > 0
		rd.c.absenceRecord(rd.r).PresumeEvicted(e.allowed)
	}
	return nil
}

// An evictionVerdict is what follows from the replicas' reports of their evictions.
type evictionVerdict struct {
	allowed    seqset.Set // evicted sequences on which there is no vote
	deferred   seqset.Set // the part of allowed that a resync will restore once the replicas are ready
	byMajority seqset.Set // sequences that a majority knows it has evicted
}

// classifyEvictions applies the rules at the top of this file to seqs. responses and lacking have one element per
// replica.
func (t *tally) classifyEvictions(seqs seqset.Set, responses []response, lacking []seqset.Set) evictionVerdict {
	var evicted, needed, notReady seqset.Set
	knownEvicted := make([]seqset.Set, len(responses))
	missing := make([]seqset.Set, len(responses))
	for i, resp := range responses {
		missing[i] = seqs.Intersect(lacking[i])
		knownEvicted[i] = resp.Evictions.Known.Intersect(missing[i])
		evicted = seqset.Union(evicted, knownEvicted[i], resp.Evictions.Presumed)
		needed = seqset.Union(needed, resp.Outstanding) // by a consumer on that replica's node
		notReady = seqset.Union(notReady, missing[i].Without(resp.Evictions.Wanted))
	}
	// The third rule: a consumer needs the message, and no majority lacks it.
	toRestore := evicted.Intersect(needed).Without(t.inMajority(missing))
	// The vote takes place only once every replica that lacks the message wants it back.
	toRestoreNow := toRestore.Without(notReady)
	return evictionVerdict{
		allowed:    evicted.Without(toRestoreNow),
		deferred:   toRestore.Intersect(notReady),
		byMajority: t.inMajority(knownEvicted),
	}
}

// inMajority takes one set per replica, and returns the sequences that are in the sets of a majority of the whole
// group.
func (t *tally) inMajority(sets []seqset.Set) seqset.Set {
	moreThan := make([]seqset.Set, t.groupSize/2+1) // moreThan[n] holds the sequences in more than n sets
	for _, set := range sets {
		for n := t.groupSize / 2; n > 0; n-- {
			moreThan[n] = seqset.Union(moreThan[n], moreThan[n-1].Intersect(set))
		}
		moreThan[0] = seqset.Union(moreThan[0], set)
	}
	return moreThan[t.groupSize/2]
}

// refreshEvictions updates the replica's absence record with its current limits and probation state, and reports
// whether the replica may have evictions to report.
func (c *Comparer) refreshEvictions(r *replica) bool {
	if r.isConsumer() {
		return false
	}
	record := c.absenceRecord(r)
	onProbation := c.onProbation(r)
	record.NoteLimits(onProbation)
	var justResynced bool
	c.withLock(func() { justResynced = r.resyncUnconfirmed })
	// A replica that has just returned may have been full only because it had missed an update. Its evictions are then
	// not routine; see handleEvictions.
	if onProbation && !justResynced {
		record.ResetRoutineEvictions()
	}
	return record.MayHaveEvictions()
}

// handleEvictions responds to verbEvictions for the local replica.
//
// An eviction is routine if it happened in normal operation under the current limits. A replica that keeps evicting at
// its limit would differ again right after a resync. So it asks for routinely evicted messages only once it has evicted
// nothing for evictionQuietPeriod, and has not been resynced for maxResyncBackoff.
func (c *Comparer) handleEvictions(r *replica, seqs seqset.Set) response {
	record := c.absenceRecord(r)
	resp := response{MayHaveEvictions: c.refreshEvictions(r), Evictions: record.Evictions(seqs),
		Outstanding: r.neededByConsumers(seqs)}
	var lastResyncAt time.Time
	c.withLock(func() { lastResyncAt = r.lastResyncAt })
	resp.Evictions.Wanted = seqs
	routine, lastEvictionAt := record.RoutineEvictions(seqs)
	if time.Since(lastEvictionAt) < evictionQuietPeriod || time.Since(lastResyncAt) < maxResyncBackoff {
		resp.Evictions.Wanted = seqs.Without(routine)
	}
	return resp
}

// neededByConsumers returns the part of seqs that some consumer on this node has not finished. It ignores consumer
// filters, because the replica may lack the messages and so cannot know their subjects.
//
// A work queue or interest stream needs all of seqs: a job may have no consumer yet, and the digests show later
// which messages are acknowledged.
func (r *replica) neededByConsumers(seqs seqset.Set) (needed seqset.Set) {
	if r.StreamConfig().Retention != server.LimitsPolicy {
		return seqs
	}
	r.StreamReplica().Consumers().All(func(l seam.Ledger) {
		if state, err := l.Store().State(); err == nil { // an error means that the consumer has closed
			needed = append(needed, consumerState{ConsumerState: state}.outstanding()...)
		}
	})
	return seqs.Intersect(seqset.Union(needed))
}
