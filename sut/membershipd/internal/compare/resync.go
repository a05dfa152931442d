package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file resyncs a replica that differs, by reusing nats-server's own catch-up:
//
//	1. Quarantine the messages that the leader lacks.
//	2. Pause the follower, and install a fresh snapshot from the leader. The follower keeps its term, its vote
//	   and all later log entries.
//	3. Empty the store, and replay the snapshot. nats-server finds the store behind the snapshot, and fetches
//	   the messages from the leader. It does the same after a crash.
//
// A consumer's snapshot contains its whole state, so a consumer simply adopts it.
//
// The input is a round, a comparison of all replicas with a vote on each difference (round.go, vote.go). The round is
// decided if the replicas that did not respond could not change it, and ambiguous if the operator must choose. A
// replica that differs has a finding, whose status tells the operator what is being done about it. To quarantine
// messages is to save them in a file. Log messages and options call a resync "healing".

const (
	// The delay between resyncs of one replica grows, so that a persistent cause does not lead to a resync loop.
	minResyncBackoff    = 5 * time.Second
	resyncBackoffFactor = 3
	maxResyncBackoff    = time.Hour

	copyPollInterval = 100 * time.Millisecond
)

const haltedMessage = "it is not resynced, because of --on-corruption=halt"

// tryResync resyncs the replica if that is possible now, and otherwise updates the finding's status with the reason.
// It does nothing while another of the node's replicas is being resynced. An ambiguous round leads to resync even if it
// is undecided or resyncs are turned off, so that the disputed messages are quarantined.
func (c *Comparer) tryResync(ctx context.Context, r *replica, rd *round) {
	setStatus := func(why string) {
		c.withLock(func() {
			if r.finding.ambiguity == unambiguous { // otherwise the status names the resolve command
				r.finding.status = why
			}
		})
	}
	switch amb, _ := rd.ambiguity(); {
	case amb != unambiguous && r.disputeSaved: // quarantined already; wait for the operator
	case amb == unambiguous && !c.AutoResync:
		setStatus(haltedMessage)
	case amb == unambiguous && !rd.decided():
		setStatus(fmt.Sprintf("%d of %d replicas answered, too few to tell which is right", rd.responders, rd.groupSize))
	case time.Now().Before(r.nextResyncAt):
		if r.resyncUnconfirmed { // no check has found the replica equal since its last resync
			setStatus("it differs again after a repair; the next one begins at " + r.nextResyncAt.UTC().Format(time.RFC3339))
		}
	case c.resyncMu.TryLock():
		defer c.resyncMu.Unlock()
		if err := c.resync(ctx, r); err != nil && ctx.Err() == nil {
			c.Log.Warn("a replica that differs is not resynced yet", "what", r.name, "why", err)
			setStatus(err.Error())
		}
	}
}

// resync compares all messages, and then copies the leader or merges the replicas. The full comparison finds the
// messages that only this replica has, and proves that the leader's replica is the best one and is readable. If the
// result is ambiguous, resync only quarantines the disputed messages.
func (c *Comparer) resync(ctx context.Context, r *replica) error {
	began := time.Now()
	var suspected seqset.Set
	c.withLock(func() { suspected = r.suspectSeqs })
	waitBriefly(ctx, func() bool { return c.isComparable(r) }) // it may have just stepped down
	compareAll := r.isStream()
	rd, err := c.runRound(ctx, r, suspected, compareAll)
	// A full comparison is expensive, so space out the attempts in proportion to its duration.
	r.nextResyncAt = time.Now().Add(max(time.Second, resyncBackoffFactor*time.Since(began)))
	if err != nil {
		return err
	}
	seqs := rd.outvotedSeqs(rd.self) // the sequences on which the local replica lost the vote
	if len(seqs) == 0 {
		return nil // the next check clears the finding
	}
	c.rememberSuspects(r, rd, seqs) // the next check reads a sample of them
	c.recordFinding(r, rd)
	if amb, _ := rd.ambiguity(); amb != unambiguous {
		return c.quarantineDisputed(r, rd.surplusSeqs(rd.self))
	}
	// The round identifies replicas by their index in rd.nodes. best has the replica that lost the fewest votes, and
	// all replicas that are identical to it.
	best := rd.bestReplicas()
	leader := slices.Index(rd.nodes, r.Node.GroupLeader())
	canCopyLeader := leader != rd.self && slices.Contains(best, leader)
	// Consumers cannot be merged, so one that is identical to the best replica has nothing to gain.
	bestConsumer := r.isConsumer() && slices.Contains(best, rd.self)
	switch {
	case !rd.decided() || !c.AutoResync:
		return nil
	case !canCopyLeader || bestConsumer:
		rd.notifyPeers(ctx)
		return errors.New("it waits for other replicas that differ")
	// A vote on where the replicas end is recorded under a marker sequence, which is not a missing message.
	case r.isStream() && len(withoutEndMarker(rd.outvotedSeqs(leader))) > 0: // even the best replica is incomplete
		return c.merge(ctx, r, rd)
	default:
		return c.copyLeader(ctx, r, rd, leader)
	}
}

// droppedByCopying returns the messages that must be quarantined before the local replica copies replica i: the
// messages that the vote takes from it, and the messages that replica i lacks but on which there was no vote.
func (rd *round) droppedByCopying(i int) seqset.Set {
	return seqset.Union(rd.surplusSeqs(rd.self), rd.unprovenGaps[i])
}

// copyLeader quarantines the messages that the leader lacks, and replaces the replica's contents with the leader's.
// leader is an index in rd.nodes.
func (c *Comparer) copyLeader(ctx context.Context, r *replica, rd *round, leader int) error {
	quarantined, err := c.quarantine(r, rd.droppedByCopying(leader))
	if err != nil {
		return err
	}
	r.resyncing.Store(true)
	defer r.resyncing.Store(false)
	s, err := c.adoptSnapshot(ctx, r, rd.nodes[leader])
	if err != nil {
		return errors.Join(err, quarantined.Remove()) // the replica still has the messages
	}
	c.Log.Warn("this node replaces its replica with the leader's", "what", r.name, "kept", quarantined.Path)
	defer c.recordResync(r)
	return c.replaceFromSnapshot(ctx, r, s)
}

// recordResync records a resync, and increases the backoff before the next one.
func (c *Comparer) recordResync(r *replica) {
	// Start over if the replica has needed no resync for a long time.
	if time.Since(r.lastResyncAt) > 2*maxResyncBackoff {
		r.resyncBackoff = 0
	}
	r.resyncBackoff = min(max(resyncBackoffFactor*r.resyncBackoff, minResyncBackoff), maxResyncBackoff)
	r.nextResyncAt = time.Now().Add(r.resyncBackoff)
	// The same sequences now hold different messages, which a new dispute must quarantine again.
	r.disputeSaved = false
	r.quarantinedSeqs = nil
	c.withLock(func() {
		r.resyncUnconfirmed = true
		r.lastResyncAt = time.Now()
		r.retryDelay = 0
	})
	c.QuarantineDir.Refresh()
}

// adoptSnapshot pauses the replica and installs a fresh snapshot from the leader. On success the replica stays paused
// until replaceFromSnapshot is called. A paused replica cannot lead, so two replicas never copy from each other.
func (c *Comparer) adoptSnapshot(ctx context.Context, r *replica, leader string) (s seam.RaftSnapshot, _ error) {
	if leader == "" {
		return s, errors.New("the group has no leader")
	}
	// This hold keeps the follower from applying its log.
	if err := c.Leadership.Hold(r.Member, leadership.Resyncing); err != nil {
		return s, err
	}
	c.awaitApplied(ctx, r)
	group := r.asset.Group
	// Ask for a snapshot that covers everything that this replica knows to be committed.
	resp, err := c.ask(ctx, leader, request{Verb: verbSnapshot, Group: group,
		After: watermark{Commits: map[string]uint64{group: c.js.Log(r.Member).Commit}}})
	if err == nil {
		err = c.installSnapshot(ctx, r, resp.Snapshot)
	}
	if err != nil {
		c.Leadership.Release(r.Member, leadership.Resyncing)
		return s, fmt.Errorf("get the leader's snapshot: %w", err)
	}
	return resp.Snapshot, nil
}

// installSnapshot makes s the Raft snapshot of a paused replica, retrying briefly while the replica is not ready.
func (c *Comparer) installSnapshot(ctx context.Context, r *replica, s seam.RaftSnapshot) (err error) {
	finished := waitBriefly(ctx, func() bool {
		var installed bool
		installed, err = c.raft.InstallSnapshot(r.Member, s)
		return installed || err != nil
	})
	if !finished {
		return errNotCurrent
	}
	return err
}

// replaceFromSnapshot discards the state of a replica that adoptSnapshot has paused, and waits until the server has
// refilled it from snapshot s and the leader.
func (c *Comparer) replaceFromSnapshot(ctx context.Context, r *replica, s seam.RaftSnapshot) error {
	var err error
	if r.isStream() {
		const failedPublishes = 0 // nats-server's clfs, which restarts together with the last sequence
		err = c.emptyReplica(ctx, r, failedPublishes)
	} else {
		err = r.SetConsumerState(s)
	}
	// Replay the snapshot even if the step above has failed, because the replica would otherwise stay paused.
	if err := c.Leadership.ReplaySnapshot(r.Member, leadership.Resyncing); err != nil {
		return err
	}
	await.Until(ctx, copyPollInterval, func() bool { return r.closed() || !seam.IsApplyPaused(r.Node) })
	// Reset the derived state again: a background check in the server may have run across the refill.
	r.ResetDerivedState()
	return err
}
