package compare

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file connects checks to package probation, which keeps a returning stream replica from serving until a check
// has shown that it agrees with its peers.
//
// A check compares the local replica with its peers in one or more rounds (check.go), and records a confirmed
// difference as a finding. The probation ends at once on the result Agrees, after a short wait on Unanswered, and
// never on Pending or Differs. So Unanswered needs evidence too: it says that no verdict is possible now, and that the
// replica has nothing to get from the peers that did not respond.
//
// A message that a replica lacks is "lost" if its Raft log shows the message and no removal, and "unseen" if the
// replica cannot say why it lacks it (package absence).

// checkNow schedules an immediate check of a replica on probation, unless a check is running or has found a
// difference already. It returns false if the group is not assigned to this node and another one.
func (c *Comparer) checkNow(group string) bool {
	c.refreshReplicas()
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
	case rd == nil:
		result = c.describeFailure(r, err).result()
	// The messages agree, but this node may still have an outdated max_age, and would then expire messages early.
	case c.Probation.ReleaseResumesExpiry(r.StreamReplica()) && !c.waitForMeta(ctx, rd.after):
		result = probation.Pending
	// The responding replicas have all lost the same messages, and no durable consumer needs them (see lostJobs). Give
	// the remaining replica a moment, because nodes often start together.
	case !rd.allResponded() && len(c.absenceRecord(r).Lost()) > 0 && len(rd.disputes) == 0:
		result = probation.Unanswered
	}
	c.Probation.ReportComparison(r.StreamReplica(), began, result)
}

// confirmMaxAge reports whether a quorum of a stream's replicas has responded, and none of them keeps messages for
// longer than the local replica.
func (c *Comparer) confirmMaxAge(ctx context.Context, group string) bool {
	c.refreshReplicas()
	r := c.replicaByGroup(group)
	if r == nil {
		return false
	}
	own, voters := r.StreamConfig().MaxAge, r.Node.VotingPeerNames()
	ask := c.impatientAsk()
	var responded atomic.Int64
	var outdated atomic.Bool
	_ = await.Each(len(voters), func(i int) error {
		if resp, err := ask(ctx, voters[i], request{Verb: verbMaxAge, Group: group}); err == nil {
			responded.Add(1)
			if resp.MaxAge == 0 || resp.MaxAge > own {
				outdated.Store(true)
			}
		}
		return nil
	})
	return !outdated.Load() && int(responded.Load()) > len(voters)/2
}

// A failedCheck describes a replica on probation whose comparison has ended with an error.
type failedCheck struct {
	lost    bool // its Raft log proves that it has lost messages
	doubted bool // it may have lost messages, or removed them wrongly
	leads   bool
	// noPeerCompares means that waiting cannot bring a comparison: the group has no other voter, or its running nodes
	// have a release or a policy without comparisons.
	noPeerCompares bool
}

// describeFailure collects what is known about a replica whose check has failed with err.
func (c *Comparer) describeFailure(r *replica, err error) failedCheck {
	record, cfg := c.absenceRecord(r), r.StreamConfig()
	expiredEarly := c.MayHaveExpiredEarly && (cfg.MaxAge > 0 || cfg.AllowMsgTTL)
	voters, up := r.Node.VotingPeerNames(), c.PeersUp()
	peerIsUp := slices.ContainsFunc(voters, func(id string) bool { return id != c.self && up[c.js.NodeName(id)] })
	return failedCheck{
		lost:    len(record.Lost()) > 0,
		doubted: record.HasUnseen() || expiredEarly || c.Probation.MissedUpdate(r.StreamReplica()),
		leads:   r.Node.Leader(),
		// With errNoPeerResponds, no request has failed other than with "no responders".
		noPeerCompares: errors.Is(err, errNoPeerResponds) && (peerIsUp || len(voters) == 1),
	}
}

// result decides whether the replica must wait for a comparison (Pending).
//
// A probation can end only while the stream has a leader, so another replica is usually up and merely busy, as during
// a migration or a catch-up. A replica that may lack messages waits for that replica, because a consumer that skips a
// message never goes back. If no peer will ever compare, only a follower with a proven loss waits, since it can leave
// the reads to its leader. Doubts alone are too common in healthy streams to stop an upgrade for.
func (f failedCheck) result() probation.Result {
	waits := f.lost || f.doubted
	if f.noPeerCompares {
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

// lostJobs returns a sample of the messages that a stream on probation must wait for: a consumer has yet to process
// them, the local replica has lost them, no responding replica has them, and some replica is not responding. If the
// probation ended, the consumer would skip them. A work queue or an interest stream would then also remove the last
// copy as acknowledged.
func (c *Comparer) lostJobs(ctx context.Context, r *replica, rd *round) (jobs seqset.Set, err error) {
	var abandoned bool
	c.withLock(func() { abandoned = r.lostJobsAbandoned }) // an operator has given the messages up
	maxAge := r.StreamConfig().MaxAge
	lost := c.absenceRecord(r).Lost()
	if len(lost) == 0 || r.isConsumer() || rd.allResponded() || abandoned || !c.onProbation(r) {
		return nil, nil
	}
	// The messages were lost before this node started, so they are older than the Comparer, and have expired by now.
	if maxAge > 0 && time.Since(c.createdAt) > maxAge {
		return nil, nil
	}
	unread, err := r.unprocessed(lost)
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

// unprocessed returns a sample of the sequences in seqs that a consumer on this node has yet to deliver, or awaits an
// ack for. It ignores the ephemeral consumers of a stream that keeps acknowledged messages: a new watcher needs every
// message, so it would stop a bucket for as long as any client watches.
func (r *replica) unprocessed(seqs seqset.Set) (sample seqset.Set, err error) {
	acksRemove := r.StreamConfig().Retention != server.LimitsPolicy
	r.StreamReplica().Consumers().All(func(c seam.Ledger) {
		if cfg := c.Config(); !acksRemove && cfg.Durable == "" && cfg.InactiveThreshold > 0 {
			return
		}
		state, stateErr := c.Store().State()
		if stateErr != nil {
			err = stateErr
			return
		}
		sample = seqset.Union(sample, seqs.Intersect(consumerState{ConsumerState: state}.outstanding()).Sample())
	})
	return sample, err
}
