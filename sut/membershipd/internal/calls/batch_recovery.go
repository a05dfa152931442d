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
//
// The server finds the interrupted batch through the headers of the stream's last message, and discards the batch if
// that message is gone. An interest stream may have skipped the message, so new interest streams with one replica
// cannot allow atomic batches (unsafe_settings.go). If the message has reached max_age, discarding is correct: the
// earlier messages of the batch have expired too, and the rest belongs to the same commit and is just as old.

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
// been removed since. A power failure can bring back the server's copy of a completed batch, and storing those messages
// again would duplicate them. The server takes the batch's position from the last sequence of the last block that is
// not empty, which is below the stream's last sequence if all messages of the later blocks have been removed.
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
