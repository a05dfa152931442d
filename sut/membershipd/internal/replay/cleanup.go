package replay

import (
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file frees the disk space of tombstones that are no longer needed. A tombstone is a record in one of a file
// store's block files that marks an earlier message as removed. The daemon writes the tombstones that nats-server
// leaves out (recorder.go), so it also has to clean them up. [seam.Cleanup] rewrites the blocks; the code here decides
// when that is safe.
//
// At startup, a message that the Raft snapshot lists and the store lacks counts as lost unless it has a
// tombstone. So a cleanup is planned first, and carried out only once the replica's snapshot includes all
// removals up to the plan.

const (
	cleanupInterval   = 2 * time.Second
	cleanupRetryDelay = time.Minute
)

// A cleaner decides when a store drops the tombstones that it no longer needs. Only [Tracker.clean] uses it.
type cleaner struct {
	*seam.Cleanup // Plan chooses the blocks to rewrite, Pending says whether any remain, and Step makes progress

	atLastTick, atLastIdleAttempt progress // the replica's progress at those times
	failedAt                      time.Time
}

// progress is compared between ticks to detect an idle replica. It changes with every write, removal and Raft
// snapshot.
type progress struct {
	seam.Extent

	lastIndex, appliedIndex, logEntries uint64
}

func progressOf(appender *seam.Appender, node server.RaftNode) progress {
	p := progress{Extent: appender.Extent()}
	if node != nil {
		p.lastIndex, _, p.appliedIndex = node.Progress()
		p.logEntries, _ = node.Size()
	}
	return p
}

// CleanStores frees the disk space of removed messages, one store at a time, until ctx ends.
func (k *Tracker) CleanStores(ctx context.Context) {
	for tick.Wait(ctx, cleanupInterval) {
		k.mu.Lock()
		replicas := maps.Clone(k.replicas)
		k.mu.Unlock()
		for m, replica := range replicas {
			if ctx.Err() != nil {
				return
			}
			if err := k.clean(ctx, m, replica); err != nil && !m.Closed() {
				replica.cleaner = cleaner{failedAt: time.Now()} // also discards the plan
				k.Log.Warn("cannot free the disk space of removed messages; will retry",
					"stream", m.Config().Name, "error", err)
			}
		}
	}
}

// clean advances the cleanup of one replica. For an idle replica it makes a plan, takes a snapshot if
// necessary, and carries the plan out. For a busy replica it makes a plan, and a later call carries it out.
func (k *Tracker) clean(ctx context.Context, m seam.Machine, replica *trackedReplica) error {
	c := &replica.cleaner
	if !replica.recorder.enabled() || time.Since(c.failedAt) < cleanupRetryDelay {
		return nil
	}
	if c.Cleanup == nil {
		c.Cleanup = replica.recorder.appender.Cleanup()
	}
	current := progressOf(replica.recorder.appender, m.Group())
	idle := current == c.atLastTick && current.appliedIndex == current.lastIndex
	c.atLastTick = current
	switch {
	case current == c.atLastIdleAttempt: // nothing has changed since the last attempt
		return nil
	case idle:
		c.atLastIdleAttempt = current
		c.Plan()
	case !c.Pending(): // busy, and without a plan
		c.Plan()
		return nil
	}
	if !c.Pending() { // the plan found nothing to clean
		return nil
	}
	extentAtPlan := c.PlannedExtent
	if idle && !snapshotCovers(m, extentAtPlan) { // a busy replica waits for the server's next snapshot
		if err := k.Checkpoint(m); err != nil { // takes a Raft snapshot
			return err
		}
	}
	if !snapshotCovers(m, extentAtPlan) {
		return nil
	}
	return c.run(ctx, replica.recorder)
}

// run carries out the plan. Each step blocks writes, so run sleeps after a step for as long as the step took.
func (c *cleaner) run(ctx context.Context, rec *recorder) error {
	// First make sure that the stream's first and last sequences do not depend on a record that is about to be
	// dropped.
	err := rec.flushBounds()
	for err == nil && c.Pending() && ctx.Err() == nil {
		began := time.Now()
		err = c.Step()
		await.Sleep(ctx, time.Since(began))
	}
	return err
}

// snapshotCovers reports whether a replica's Raft snapshot includes all removals up to the given extent of its
// store. Startup needs the tombstones of later removals to tell them from losses; see [raftLogTail.findMissing].
func snapshotCovers(m seam.Machine, extent seam.Extent) bool {
	node := m.Group()
	if node == nil {
		// An unreplicated stream has no snapshot to contradict its store. A replicated one has to wait for its Raft
		// node.
		return m.Config().Replicas <= 1
	}
	_, encoded, _ := node.LoadLastSnapshot()
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return false
	}
	// At the same last sequence, only removals change the stream, so the later state has no more messages.
	return state.LastSeq > extent.LastSeq || (state.LastSeq == extent.LastSeq && state.Msgs <= extent.Msgs)
}
