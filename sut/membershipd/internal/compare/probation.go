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
//
// A check compares the local replica with its peers in one or more rounds (check.go), and records a confirmed
// difference as a finding. The probation ends at once on the result Agrees, after a short timeout on Unanswered,
// after a long timeout on Pending, and never on Differs. A message that a replica lacks is "lost" if its Raft log
// shows the message and no removal, and "unseen" if the replica cannot say why it lacks it (package absence).

// checkNow schedules an immediate check of a replica on probation, unless a check is running or has found a
// difference already. It returns false if the Comparer does not know the group.
func (c *Comparer) checkNow(group string) bool {
	r := c.replicaByGroup(group)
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

// reportToProbation passes a check's result to the stream's probation, if it has one. rd is the check's last round, or
// nil if the check failed with err.
func (c *Comparer) reportToProbation(ctx context.Context, r *replica, rd *round, err error, began time.Time) {
	if r.isConsumer() || !c.onProbation(r) {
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
	// This replica is fenced because the vote preferred another replica's messages, or a replica that is down may have
	// the only copy of some messages.
	case f.fenced || f.ambiguity == awaitingReplica:
		result = probation.Differs
	// Enough replicas responded (decided), and nothing prevents a resync (unambiguous). This replica lacks messages, but
	// no other is better. Wait until a follower has merged the messages of all replicas (merge.go), which happens only
	// with AutoResync.
	case f.decided && f.ambiguity == unambiguous && c.AutoResync:
		result = probation.Pending
	// The check has failed.
	case rd == nil:
		record := c.absenceRecord(r)
		result = failedCheck{err: err, lost: len(record.Lost()) > 0, unseen: record.HasUnseen(),
			leads: r.Node.Leader()}.result()
	// The messages agree, but this node may still have an outdated stream configuration.
	case !c.waitForMeta(ctx, rd.after):
		result = probation.Unanswered
	// The responding replicas agree, but one that did not respond may have the messages that this replica has lost.
	case !rd.allResponded() && len(c.absenceRecord(r).Lost()) > 0 && len(rd.disputes) == 0:
		result = probation.Unanswered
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
// Both timeouts run only while the stream has a leader, so another replica is usually up and merely busy, as during a
// migration. A replica that may lack messages must wait for it, because a consumer that skips a message never goes
// back. If no other node takes requests at all, as when they run an older release, only a follower with a proven loss
// waits: unseen messages are common in healthy streams.
func (f failedCheck) result() probation.Result {
	waits := f.lost || f.unseen
	// errNoPeerResponds means that there was no other replica to compare with, and that no request failed other than with
	// "no responders".
	if errors.Is(f.err, errNoPeerResponds) {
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
func (c *Comparer) waitForMeta(ctx context.Context, peers watermark) bool {
	goal := peers.Commits[streams.MetaGroup]
	return waitWhileProgressing(ctx, func() uint64 { return goal - min(goal, c.js.Meta().Processed) })
}

// lostJobs returns a sample of the unacknowledged messages that a work queue or interest stream on probation must
// wait for: messages that the local replica has lost and no responding replica has, while some replica is not
// responding. If the probation ended, a consumer would skip them, and the server would later remove the last copy as
// acknowledged.
func (c *Comparer) lostJobs(ctx context.Context, r *replica, rd *round) (jobs seqset.Set, err error) {
	var abandoned bool
	c.withLock(func() { abandoned = r.lostJobsAbandoned }) // an operator has given the messages up
	maxAge := r.StreamConfig().MaxAge
	if rd.allResponded() || abandoned || !c.onProbation(r) {
		return nil, nil
	}
	// The messages were lost before this node started, so they are older than the Comparer, and have expired by now.
	if maxAge > 0 && time.Since(c.createdAt) > maxAge {
		return nil, nil
	}
	var unread seqset.Set
	for _, consumer := range r.removingConsumers() { // the consumers whose acks remove messages
		state, err := consumerStateOf(consumer)
		if err != nil {
			return nil, err
		}
		acked := seqset.Range(0, state.AckFloor.Stream)
		unread = seqset.Union(unread, c.absenceRecord(r).Lost().Without(acked).Sample())
	}
	// readPage asks all responding replicas about some of the sequences, and removes those from unread. For each sequence
	// it passes every replica's digest of the message, and the reasons why replicas lack it (the evidence).
	for err == nil && len(unread) > 0 {
		_, err = rd.readPage(ctx, &unread, withEvidence, func(seq uint64, digests []uint64, ev evidenceList) {
			allLack := slices.Max(digests) == digestAbsent // digestAbsent is 0, the lowest digest
			if allLack && !ev.hasReason(absence.Removed) {
				jobs.Add(seq, seq)
			}
		})
	}
	return jobs, err
}
