package compare

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// This file connects checks to package probation, which keeps a returning stream replica from serving until a check
// has shown that it agrees with its peers.

// checkNow schedules an immediate check of a replica on probation, unless a check is running or has found a
// difference already. It returns false if the Comparer does not know the group.
func (c *Comparer) checkNow(group string) bool {
	r := c.find(group)
	if r != nil {
		c.withLock(func() {
			if !r.checking && r.finding == nil {
				r.due = true
				r.notBefore = time.Time{}
			}
		})
		c.wake.Send()
	}
	return r != nil
}

// reportToProbation passes a check's result to the stream's probation, if it has one. rd is nil if the check failed.
func (c *Comparer) reportToProbation(ctx context.Context, r *replica, rd *round, err error, began time.Time) {
	if r.stream != nil || !c.Probation.Holds(r.StreamReplica()) {
		return
	}
	var f finding
	c.withLock(func() {
		if r.finding != nil {
			f = *r.finding
		}
	})
	result := probation.Agrees
	switch {
	case f.fenced || f.ambiguity == awaitingReplica:
		result = probation.Differs
	// Outvoted but not fenced: the replica is incomplete, but the best one until a follower has merged.
	case f.decided && f.ambiguity == unambiguous && c.Heal:
		result = probation.Pending
	case rd == nil:
		record := c.Absences(r.StreamReplica())
		result = failedCheck{err: err, lost: len(record.Lost()) > 0, unseen: record.HasUnseen(),
			leads: r.Node.Leader()}.result()
	case !c.waitForMeta(ctx, rd.after):
		result = probation.Unanswered
	case rd.responders < rd.groupSize && len(c.Absences(r.StreamReplica()).Lost()) > 0 && len(rd.disputes) == 0:
		result = probation.Unanswered // the replica that did not respond may have the lost messages
	}
	c.Probation.ReportComparison(r.StreamReplica(), began, result)
}

// A failedCheck describes a replica on probation whose comparison has ended with an error.
type failedCheck struct {
	err          error
	lost, unseen bool // the replica has recorded such gaps; see absence.Reason
	leads        bool
}

// result chooses how long the probation waits for a comparison: briefly after Unanswered, and longer after Pending.
//
// Both limits run only while the stream has a leader, so another replica is usually up and merely busy, as during a
// migration. A replica that may lack messages must wait for it, because a consumer that skips a message never goes
// back. If no other node takes requests at all, as when they run an older release, only a follower with a proven loss
// waits: unseen messages are common in healthy streams.
func (f failedCheck) result() probation.Result {
	waits := f.lost || f.unseen
	if errors.Is(f.err, errAlone) {
		waits = f.lost && !f.leads
	}
	if waits {
		return probation.Pending
	}
	return probation.Unanswered
}

// waitForMeta waits until this node has applied the meta group's log as far as its peers had, and so has their
// stream configuration. A node that resumes after a freeze cannot tell that by itself, because it first receives old
// heartbeats.
func (c *Comparer) waitForMeta(ctx context.Context, m watermark) bool {
	goal := m.Commits[streams.MetaGroup]
	return waitWhileProgressing(ctx, func() uint64 { return goal - min(goal, c.js.Meta().Processed) })
}

// lostJobs returns a sample of the unacknowledged messages that a work queue or interest stream on probation must
// wait for: messages that the local replica has lost and no responding replica has, while some replica is not
// responding. If the probation ended, a consumer would skip them, and the server would later remove the last copy as
// acknowledged.
func (c *Comparer) lostJobs(ctx context.Context, r *replica, rd *round) (jobs seqset.Set, err error) {
	var abandoned bool
	c.withLock(func() { abandoned = r.lostJobsAbandoned })
	maxAge := r.StreamConfig().MaxAge
	if rd.responders == rd.groupSize || abandoned || !c.Probation.Holds(r.StreamReplica()) {
		return nil, nil
	}
	if maxAge > 0 && time.Since(c.createdAt) > maxAge { // the jobs have expired
		return nil, nil
	}
	var seqs seqset.Set
	for _, consumer := range r.removingConsumers() {
		d, err := consumerStateOf(consumer)
		if err != nil {
			return nil, err
		}
		seqs = seqset.Union(seqs, c.Absences(r.StreamReplica()).Lost().Without(seqset.Range(0, d.AckFloor.Stream)).Sample())
	}
	for err == nil && len(seqs) > 0 {
		_, err = rd.readPage(ctx, &seqs, true, func(seq uint64, digests []uint64, ev evidenceList) {
			if slices.Max(digests) == digestAbsent && !ev.hasReason(absence.Removed) {
				jobs.Add(seq, seq)
			}
		})
	}
	return jobs, err
}
