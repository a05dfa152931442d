package calls

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file lets a starting server complete an atomic batch that a crash has interrupted (workaround BatchAtLimit).
//
// The server passes the rest of such a batch to a stream with one replica while it opens that stream, and ignores any
// error. But the stream drops those messages in three cases:
//   - The server is clustered, so the stream accepts no writes before its election.
//   - A storage limit was reached in the meantime.
//   - The retention policy is interest, and the stream's consumers are not loaded yet.

// prepareBatchRecovery runs just before the server stores the rest of a batch.
func (g *Guard) prepareBatchRecovery(e seam.Event) {
	replica, ok := seam.FindStream(g.srv, e.Account, e.Stream)
	if !ok || wasCompleted(replica.Store(), e.MissingFromBatch()) {
		return
	}
	g.workarounds.Count(workaround.BatchAtLimit)
	refuseWrites := replica.AcceptWrites()
	restoreLimits := g.nodeLimits.Lift(g.srv, server.FileStorage)
	g.resumedBatches.Store(nameOf(e), func() {
		refuseWrites()
		restoreLimits()
	})
	standIn := replica.AddStandIn(nil) // has interest in every message
	g.mu.Lock()
	defer g.mu.Unlock()
	g.batchStandIns = append(g.batchStandIns, standIn)
}

// wasCompleted reports whether the messages that seem to be missing from the stream's last batch were stored, and have
// been removed since. The server looks only at the last message that is left, and a power failure can bring back its
// copy of a completed batch. Storing those messages again would duplicate them.
func wasCompleted(store server.StreamStore, missing uint64) bool {
	last, err := seam.Read(store.LoadLastMsg(">", nil))
	var state server.StreamState
	store.FastState(&state)
	return err != nil || state.LastSeq >= last.Seq+missing
}

// finishBatchRecovery runs when the server has opened a stream.
func (g *Guard) finishBatchRecovery(name streamName) {
	if undo, resumed := g.resumedBatches.LoadAndDelete(name); resumed {
		undo.(func())()
	}
}

// deleteBatchStandIns leaves the messages of recovered batches to the real consumers, which must be loaded by now.
func (g *Guard) deleteBatchStandIns() {
	g.mu.Lock()
	standIns := g.batchStandIns
	g.batchStandIns = nil
	g.mu.Unlock()
	for _, standIn := range standIns {
		_ = standIn.Delete() // a stand-in has no store that could fail
	}
}
