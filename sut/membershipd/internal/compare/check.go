package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file implements a check: it compares one local replica with its peers, confirms any difference, and records
// or clears the replica's finding.
//
// To be cheap, a check reads only a sample of the sequences on which the surveys disagree, plus the sequences that
// earlier checks or other nodes have flagged as suspect. A resync repeats the comparison on all messages before it
// changes anything.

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

	// outvoted is set if the replica is fenced and any round so far was decided. It pauses the stream's unreplicated
	// consumers. Unlike decided, it stays set when a peer stops responding or a new peer joins.
	outvoted bool

	ambiguity ambiguity

	// tolerated keeps the finding from failing /healthz. Only upgrading the remaining nodes can settle it, and an
	// unhealthy node would stop the upgrade.
	tolerated bool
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
	migrating := r.Migrating()
	defer c.wake.Send()
	c.withLock(func() {
		concluded := err == nil && rd.decided() || errors.Is(err, errAlone)
		r.checking = false
		r.checked = r.checked || concluded
		c.runningChecks--
		r.nextPeriodicAt = time.Now().Add(checkInterval)
		complete := err == nil && rd.responders == rd.groupSize && !rd.partial
		if complete && !rd.resyncDeferred && !r.chosen && r.finding == nil {
			r.retryDelay = 0
			r.notBefore = time.Now().Add(confirmDelay)
			return
		}
		limit := maxRetryDelay
		// Nothing is wrong so far, and a peer that is down checks itself when it returns. Retry slowly.
		if err == nil && r.finding == nil {
			limit = checkInterval
		}
		if migrating && c.Heal && r.finding != nil && r.finding.ambiguity == unambiguous {
			limit = migrationRetryDelay
		}
		r.retryDelay = min(max(2*r.retryDelay, minRetryDelay), limit)
		r.due = true
		r.notBefore = time.Now().Add(r.retryDelay)
		// Urgent retries do not wait for the next poll.
		if !r.checked || r.finding != nil {
			time.AfterFunc(r.retryDelay, c.wake.Send)
		}
	})
}

// checkOnce compares the replica with its peers. It records a finding and attempts a resync if the replica is
// outvoted, and clears the finding otherwise. It returns the last round, or nil with an error.
func (c *Comparer) checkOnce(ctx context.Context, r *replica) (*round, error) {
	if c.detectFork(ctx, r.Node, &r.fork) {
		return nil, c.rejoin(ctx, r)
	}
	var suspected seqset.Set
	var previous *finding
	var first, chosen bool
	c.withLock(func() {
		suspected = r.suspected
		previous = r.finding
		first = !r.checked
		chosen = r.chosen
	})
	whole := first && c.Rate > 0 && r.stream == nil && r.state().Bytes <= smallStreamBytes
	rd, err := c.runRound(ctx, r, suspected, whole)
	if err != nil {
		return nil, err
	}
	// The operator's choice has served its purpose once all replicas agree.
	anyDiffers := slices.ContainsFunc(rd.surveys, func(resp response) bool { return resp.Differs })
	if chosen && len(rd.disputes) == 0 && !anyDiffers {
		c.withLock(func() { r.chosen = false })
	}
	seqs := rd.outvoted(rd.self)
	if len(seqs) > 0 && previous == nil {
		// The peers do respond, so a probation must use its longer timeout and wait for the confirmation.
		if r.stream == nil {
			c.Probation.ReportComparison(r.StreamReplica(), time.Now(), probation.Pending)
		}
		end := rd.surveys[rd.self].End
		await.Sleep(ctx, confirmDelay)
		if rd, err = c.runRound(ctx, r, seqs.Sample(), false); err != nil {
			return nil, err
		}
		seqs = seqs.Intersect(rd.outvoted(rd.self))
		// At each roll-up, a consumer's leader stores its deliveries ahead of its log, so its end can differ briefly
		// and repeatedly. A difference in the ends is confirmed only if the local end has not moved.
		if r.stream != nil && rd.surveys[rd.self].End != end {
			seqs = withoutEndMarker(seqs)
		}
	}
	if len(seqs) == 0 {
		rd.notifyPeers(ctx)
		switch jobs, err := c.lostJobs(ctx, r, rd); {
		case err != nil:
			return nil, err
		case len(jobs) > 0:
			c.setFinding(r, &finding{location: describeRange(jobs), ambiguity: awaitingReplica,
				status: r.resolveHint(awaitingReplica)})
		case previous != nil && previous.fenced && !r.replaced && len(rd.unproven.Intersect(suspected)) > 0:
			// Keep the fence. The difference is still there, and counts again once the migration has ended.
		default:
			c.clearFinding(r, rd, suspected)
		}
		return rd, nil
	}
	c.rememberSuspects(r, rd, seqs)
	// Keep a decided finding that this round agrees with. It may be based on all messages, whereas this round has
	// read only a sample.
	if amb, _ := rd.ambiguity(); previous == nil || !previous.decided || !rd.decided() || amb != previous.ambiguity {
		c.recordFinding(r, rd)
	}
	c.tryResync(ctx, r, rd)
	return rd, nil
}

// runRound compares the replicas at seqs and at a sample of the sequences that only some replicas have. If whole is
// set, it compares all sequences.
func (c *Comparer) runRound(ctx context.Context, r *replica, seqs seqset.Set, whole bool) (*round, error) {
	rd, err := c.beginRound(ctx, r, false)
	if err != nil {
		return nil, err
	}
	all, uneven, err := rd.sequences(ctx)
	if err != nil {
		return nil, err
	}
	if whole {
		seqs = all
	}
	return rd, rd.compareAt(ctx, seqset.Union(seqs, uneven))
}

// rememberSuspects sets the sequences that the next check reads. Ambiguous sequences are sampled separately, so that
// the next check is sure to see the ambiguity again.
func (c *Comparer) rememberSuspects(r *replica, rd *round, seqs seqset.Set) {
	_, ambiguous := rd.ambiguity()
	c.withLock(func() { r.suspected = seqset.Union(seqs.Sample(), ambiguous.Sample()) })
}

// recordFinding records that a round has outvoted the local replica.
func (c *Comparer) recordFinding(r *replica, rd *round) {
	f := &finding{
		location:  "in its last sequence",
		status:    "it is being healed",
		fenced:    !slices.Contains(rd.best(), rd.self),
		decided:   rd.decided(),
		tolerated: rd.upgrading && !rd.decided(),
	}
	if seqs := withoutEndMarker(rd.outvoted(rd.self)); len(seqs) > 0 {
		f.location = describeRange(seqs)
	}
	if f.ambiguity, _ = rd.ambiguity(); f.ambiguity != unambiguous {
		f.status = r.resolveHint(f.ambiguity)
		if rd.missingEvidence && f.ambiguity == unexplainedRemoval {
			f.tolerated = true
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
		f.outvoted = f.fenced && (f.decided || r.finding != nil && r.finding.outvoted)
		r.finding = f
	})
	c.updateFences()
	c.Changed()
}

// clearFinding handles a round that did not outvote the local replica. It drops the finding, lifts the fence, and
// stops suspecting the examined sequences.
func (c *Comparer) clearFinding(r *replica, rd *round, examined seqset.Set) {
	// Too few replicas responded. The difference may be with a replica that did not.
	if !rd.decided() && len(rd.disputes) == 0 {
		return
	}
	record := c.Absences(r.StreamReplica())
	err := errors.Join(c.dropLeftovers(r, rd), record.MarkRemoved(rd.settled))
	if r.stream == nil {
		err = errors.Join(err, record.SaveAgreedLimits())
	}
	if err != nil {
		c.Log.Debug("cannot clean up after a comparison; the next check retries", "what", r.name, "error", err)
	}
	var previous *finding
	c.withLock(func() {
		previous = r.finding
		r.finding = nil
		r.suspected = r.suspected.Without(examined)
		if r.replaced {
			c.resynced.Add(func() string { return r.name + ": differed " + previous.location })
		}
		r.replaced = false
		r.overruled = false
		r.disputeSaved = false
		r.quarantined = nil
	})
	if previous != nil {
		c.Log.Warn("this node's replica agrees with the others again", "what", r.name)
		c.updateFences()
		c.Changed()
	}
}

// dropLeftovers applies the removals that the replica has missed: of acknowledged or expired messages, and of
// messages that a majority has evicted. A consumer's follower forgets its pending entries for removed messages;
// nats-server does that only on the leader.
func (c *Comparer) dropLeftovers(r *replica, rd *round) error {
	switch {
	case !c.Heal || r.stream != nil && r.Node.Leader():
		return nil
	case r.stream != nil:
		return r.DropRemovedPending(slices.Collect(rd.leftovers.All))
	}
	if _, err := c.quarantine(r, rd.skipped); err != nil {
		return err
	}
	for seq := range seqset.Union(rd.leftovers, rd.evictedByMajority).All {
		_, _ = r.Store().RemoveMsg(seq) // the message may be gone by now
	}
	return nil
}
