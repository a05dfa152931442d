package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file implements a check: it compares one local replica with its peers, confirms any difference, and records
// or clears the replica's finding.
//
// To be cheap, a check reads only a sample of the sequences that some replicas have and others lack, plus the sequences
// that earlier checks or other nodes have flagged as suspect. A resync repeats the comparison on all messages before it
// changes anything.
//
// A check runs one or more rounds. In a round, all replicas list their sequences (a survey), and vote on each
// difference, called a dispute (round.go, vote.go). They also vote on their ends: a stream's last sequence, or a
// consumer's number of deliveries. In a set of sequences, endMarker stands for that vote. A fence stops a replica from
// leading and from answering direct gets, so a false positive is costly, and the check of a damaged replica goes like
// this:
//
//	0s     A round outvotes the local replica. That may be transient, so nothing is recorded.
//	1s     A second round agrees. The check records a finding, and fences the replica (fence.go).
//	       If the vote is decided and unambiguous, it resyncs the replica from its peers (resync.go).
//	later  Another check finds no difference, clears the finding and lifts the fence.
//
// A vote is decided if the replicas that did not respond could not change it, and ambiguous if only the operator or an
// absent replica can settle it. Status output calls a resync "healing". A stream replica that has just returned is on
// probation: it does not serve until a check has found that it agrees with its peers.

const (
	// confirmDelay is the time between the round that finds a difference and the round that confirms it. A leader
	// makes a few changes before they are in its Raft log, and the delay lets the followers receive them.
	confirmDelay = time.Second
	// smallStreamBytes is the size up to which a stream's first check also compares all contents.
	smallStreamBytes = 256 << 10
)

// A finding is a confirmed difference between a local replica and its peers.
type finding struct {
	location string // where the replica differs, such as "in messages from 6 to 25"
	status   string // what is being done about it, or why nothing is; shown to the operator
	fenced   bool   // another replica is better than this one
	decided  bool   // the latest round had enough responses to be final; see tally.decided

	// fenceIsFinal is set if the replica is fenced and any round so far was decided. It pauses the stream's
	// unreplicated consumers. Unlike decided, it stays set when a peer stops responding or a new peer joins.
	fenceIsFinal bool

	ambiguity ambiguity

	// ignoredByHealthz keeps the finding from failing /healthz. Only upgrading the remaining nodes can settle it, and an
	// unhealthy node would stop the upgrade.
	ignoredByHealthz bool
}

// check runs one check of a replica, passes the result to its probation, and schedules the next check. An incomplete
// check is retried with exponential backoff.
func (c *Comparer) check(ctx context.Context, r *replica) {
	began := time.Now()
	rd, err := c.checkOnce(ctx, r)
	c.reportToProbation(ctx, r, rd, err, began)
	if err != nil {
		c.Log.Debug("replicas were not compared", "what", r.name, "error", err)
	}
	migrating := r.Migrating() // a scale or move is changing the group's members
	defer c.wake.Send()
	c.withLock(func() {
		// With no peer to compare with, there is nothing more to wait for.
		concluded := (err == nil && rd.decided()) || errors.Is(err, errNoPeerResponds)
		r.checking = false
		r.checked = r.checked || concluded
		c.runningChecks--
		r.nextSampleAt = time.Now().Add(checkInterval)
		c.scheduleNextCheck(r, rd, err, migrating)
	})
}

// scheduleNextCheck decides whether and when a check is retried. rd and err are the results of checkOnce. c.mu must be
// held.
func (c *Comparer) scheduleNextCheck(r *replica, rd *round, err error, migrating bool) {
	// A round is incomplete if a replica did not respond, or may not have applied all acks yet.
	complete := err == nil && rd.allResponded() && !rd.mayLackAcks
	// A postponed resync, an operator's choice (see resolve.go) and a finding each need another check.
	if complete && !rd.resyncDeferred && !r.chosenByOperator && r.finding == nil {
		r.retryDelay = 0
		r.notBefore = time.Now().Add(confirmDelay)
		return
	}
	maxDelay := maxRetryDelay
	switch {
	case err == nil && r.finding == nil:
		// Nothing is wrong so far, and a peer that is down checks itself when it returns. Retry slowly.
		maxDelay = checkInterval
	case migrating && c.AutoResync && r.finding != nil && r.finding.ambiguity == unambiguous:
		// A scale or move can be waiting for this replica's resync. Retry quickly; see migration.go.
		maxDelay = migrationRetryDelay
	}
	r.retryDelay = min(max(2*r.retryDelay, minRetryDelay), maxDelay)
	r.due = true
	r.notBefore = time.Now().Add(r.retryDelay)
	// Urgent retries do not wait for the next poll.
	if !r.checked || r.finding != nil {
		time.AfterFunc(r.retryDelay, c.wake.Send)
	}
}

// checkOnce compares the replica with its peers. It records a finding and attempts a resync if the replica is
// outvoted, and clears the finding otherwise. It returns the last round, or nil with an error.
func (c *Comparer) checkOnce(ctx context.Context, r *replica) (*round, error) {
	// A replica whose Raft log has forked from the leader's cannot be compared, and must rejoin its group.
	if c.detectFork(ctx, r.Node, &r.fork) {
		return nil, c.repairFork(ctx, r)
	}
	var suspected seqset.Set
	var previous *finding
	var firstCheck, chosenByOperator bool
	c.withLock(func() {
		suspected = r.suspectSeqs
		previous = r.finding
		firstCheck = !r.checked
		chosenByOperator = r.chosenByOperator
	})
	scanEnabled := c.Rate > 0
	// Rate is the budget of the background content scan. A small stream is cheap enough to compare in full at once.
	compareAll := firstCheck && scanEnabled && r.isStream() && r.state().Bytes <= smallStreamBytes
	rd, err := c.runRound(ctx, r, suspected, compareAll)
	if err != nil {
		return nil, err
	}
	// An operator can settle an ambiguous vote by choosing a replica (resolve.go). That choice has served its purpose
	// once all replicas agree.
	anyDiffers := slices.ContainsFunc(rd.surveys, func(resp response) bool { return resp.Differs })
	if chosenByOperator && len(rd.disputes) == 0 && !anyDiffers {
		c.withLock(func() { r.chosenByOperator = false })
	}
	outvoted := rd.outvotedSeqs(rd.self)
	if len(outvoted) > 0 && previous == nil {
		if rd, outvoted, err = c.confirmDifference(ctx, r, rd, outvoted); err != nil {
			return nil, err
		}
	}
	if len(outvoted) == 0 {
		if err := c.handleNotOutvoted(ctx, r, rd, previous, suspected); err != nil {
			return nil, err
		}
		return rd, nil
	}
	c.rememberSuspects(r, rd, outvoted)
	// Keep a decided finding that this round agrees with. It may be based on all messages, whereas this round has
	// read only a sample.
	amb, _ := rd.ambiguity()
	confirmsPrevious := previous != nil && previous.decided && rd.decided() && amb == previous.ambiguity
	if !confirmsPrevious {
		c.recordFinding(r, rd)
	}
	c.tryResync(ctx, r, rd)
	return rd, nil
}

// confirmDifference runs a second round, confirmDelay after the first one has outvoted the local replica at the
// sequences outvoted. It returns the second round, and the sequences at which both rounds outvoted the replica.
func (c *Comparer) confirmDifference(ctx context.Context, r *replica, first *round,
	outvoted seqset.Set) (second *round, confirmed seqset.Set, err error) {
	// The peers do respond, so a probation must wait for the confirmation.
	if r.isStream() {
		c.Probation.ReportComparison(r.StreamReplica(), time.Now(), probation.Pending)
	}
	firstEnd := first.surveys[first.self].End
	await.Sleep(ctx, confirmDelay)
	const compareAll = false
	second, err = c.runRound(ctx, r, outvoted.Sample(), compareAll)
	if err != nil {
		return nil, nil, err
	}
	confirmed = outvoted.Intersect(second.outvotedSeqs(second.self))
	// At each roll-up, a consumer's leader stores its deliveries ahead of its log, so its end can differ briefly and
	// repeatedly. A difference in the ends is confirmed only if the local end has not moved.
	if r.isConsumer() && second.surveys[second.self].End != firstEnd {
		confirmed = withoutEndMarker(confirmed)
	}
	return second, confirmed, nil
}

// handleNotOutvoted clears the replica's finding after a round that did not outvote it, unless the replica must still
// be held back. previous and suspected are the replica's finding and suspect sequences from before the round.
func (c *Comparer) handleNotOutvoted(ctx context.Context, r *replica, rd *round, previous *finding,
	suspected seqset.Set) error {
	rd.notifyPeers(ctx)
	lost, err := c.lostJobs(ctx, r, rd)
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		// The responding replicas agree, but all lack unacknowledged messages that an absent replica may have.
		c.setFinding(r, &finding{location: describeRange(lost), ambiguity: awaitingReplica,
			status: r.resolveHint(awaitingReplica)})
		return nil
	}
	fencedAndNotResynced := previous != nil && previous.fenced && !r.resyncUnconfirmed
	if fencedAndNotResynced && len(rd.unprovenSeqs.Intersect(suspected)) > 0 {
		// Keep the fence. The difference is still there, but the round could not vote on it ("unproven"). It
		// counts again once the migration has ended and all replicas have applied the acks.
		return nil
	}
	c.clearFinding(r, rd, suspected)
	return nil
}

// runRound compares the replicas at seqs and at a sample of the sequences that only some replicas have. If compareAll
// is set, it compares all sequences.
func (c *Comparer) runRound(ctx context.Context, r *replica, seqs seqset.Set, compareAll bool) (*round, error) {
	rd, err := c.beginRound(ctx, r, fullSurvey)
	if err != nil {
		return nil, err
	}
	all, gapSample, err := rd.sequences(ctx)
	if err != nil {
		return nil, err
	}
	if compareAll {
		seqs = all
	}
	return rd, rd.compareAt(ctx, seqset.Union(seqs, gapSample))
}

// rememberSuspects sets the sequences that the next check reads. Ambiguous sequences are sampled separately, so that
// the next check is sure to see the ambiguity again.
func (c *Comparer) rememberSuspects(r *replica, rd *round, seqs seqset.Set) {
	_, ambiguous := rd.ambiguity()
	c.withLock(func() { r.suspectSeqs = seqset.Union(seqs.Sample(), ambiguous.Sample()) })
}

// recordFinding records that a round has outvoted the local replica.
func (c *Comparer) recordFinding(r *replica, rd *round) {
	f := &finding{
		location:         "in its last sequence",
		status:           "it is being resynced",
		fenced:           !slices.Contains(rd.bestReplicas(), rd.self),
		decided:          rd.decided(),
		ignoredByHealthz: rd.hasOldNode && !rd.decided(),
	}
	if seqs := withoutEndMarker(rd.outvotedSeqs(rd.self)); len(seqs) > 0 {
		f.location = describeRange(seqs)
	}
	if f.ambiguity, _ = rd.ambiguity(); f.ambiguity != unambiguous {
		f.status = r.resolveHint(f.ambiguity)
		// A node of an older release does not say why it lacks a message, so an upgrade may settle this.
		if rd.missingEvidence && f.ambiguity == unexplainedRemoval {
			f.ignoredByHealthz = true
		}
	}
	c.setFinding(r, f)
}

// describeRange formats the extent of a non-empty set for finding.location.
func describeRange(seqs seqset.Set) string {
	return fmt.Sprintf("in messages from %d to %d", seqs[0].First, seqs[len(seqs)-1].Last)
}

// setFinding replaces the replica's finding, and updates the fences to match.
func (c *Comparer) setFinding(r *replica, f *finding) {
	c.withLock(func() {
		if r.finding == nil {
			c.Log.Error("this node's replica differs from the others", "what", r.name, "where", f.location)
		}
		wasFinal := r.finding != nil && r.finding.fenceIsFinal
		f.fenceIsFinal = f.fenced && (f.decided || wasFinal)
		r.finding = f
	})
	c.updateFences()
	c.OnHealthChange()
}

// clearFinding drops the finding, lifts the fence, and stops suspecting the examined sequences, unless the round proves
// too little. rd must not have outvoted the local replica.
func (c *Comparer) clearFinding(r *replica, rd *round, examined seqset.Set) {
	// Too few replicas responded. The difference may be with a replica that did not.
	//
	// An undecided round with disputes does lift the fence. The local replica has won them all, despite
	// tally.losesTies, so the other responders get fenced, and otherwise no replica would be left to serve.
	if !rd.decided() && len(rd.disputes) == 0 {
		return
	}
	record := c.absenceRecord(r) // says why the replica lacks messages
	err := errors.Join(c.applyMissedRemovals(r, rd), record.MarkRemoved(rd.goneEverywhere))
	if r.isStream() {
		err = errors.Join(err, record.SaveAgreedLimits())
	}
	if err != nil {
		c.Log.Debug("cannot clean up after a comparison; the next check retries", "what", r.name, "error", err)
	}
	var previous *finding
	c.withLock(func() {
		previous = r.finding
		r.finding = nil
		r.suspectSeqs = r.suspectSeqs.Without(examined)
		if r.resyncUnconfirmed { // this is the first check to agree since a resync
			c.resynced.Add(func() string { return r.name + ": differed " + previous.location })
		}
		r.resyncUnconfirmed = false
		r.forkOverruled = false
		r.disputeSaved = false
		r.quarantinedSeqs = nil
	})
	if previous != nil {
		c.Log.Warn("this node's replica agrees with the others again", "what", r.name)
		c.updateFences()
		c.OnHealthChange()
	}
}

// applyMissedRemovals removes the acknowledged or expired messages whose removal the replica has missed, and the
// messages that a majority has evicted. A consumer's follower forgets its pending entries for removed messages;
// nats-server does that only on the leader.
func (c *Comparer) applyMissedRemovals(r *replica, rd *round) error {
	switch {
	case !c.AutoResync, r.isConsumer() && r.Node.Leader():
		return nil
	case r.isConsumer():
		return r.DropRemovedPending(slices.Collect(rd.missedRemovals.All))
	}
	// A consumer may never have received these messages, so save them in a file for the operator first.
	if _, err := c.quarantine(r, rd.maybeSkippedSeqs); err != nil {
		return err
	}
	for seq := range seqset.Union(rd.missedRemovals, rd.evictedByMajority).All {
		_, _ = r.Store().RemoveMsg(seq) // the message may be gone by now
	}
	return nil
}
