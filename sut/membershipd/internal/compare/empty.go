package compare

import (
	"context"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file empties a stream replica for a resync, which replaces the contents of a replica that differs from its
// peers. Dropping the messages is not enough, because state derived from them would corrupt the new contents:
//
//   - How far each consumer has searched for acknowledged messages, and acks that arrived before their message: an
//     interest stream would remove the restored messages again.
//   - TTLs and schedules, also on disk: they would hit other messages with the same sequences, or miss the
//     restored messages.
//   - The positions of sources: a replica that gives up its history would skip messages of the origin stream.
//   - The duplicate window and num_pending: they would describe other messages.
//   - Local replicas of consumers with max_deliver or cumulative acks: a failed job would count as acknowledged,
//     or a message would never be redelivered.
//
// This file handles the files on disk and the consumer replicas. seam.Member's RemoveAllMessages and ResetDerivedState
// reset the state in memory.

// emptyReplica drops a paused stream's messages and all state derived from them. failed is the stream's new count of
// replicated publishes that were not given a sequence, which the server calls clfs.
func (c *Comparer) emptyReplica(ctx context.Context, r *replica, failed uint64) error {
	c.resyncConsumers(ctx, r)
	if err := c.dropIndexes(r); err != nil {
		return err
	}
	defer c.OnEmptied(r.StreamReplica()) // a callback that tells the Comparer's owner
	return r.RemoveAllMessages(failed)
}

// resyncConsumers replaces the stream's local consumer followers with their leaders' state, if the stream's missing
// messages may have changed them. No comparison would detect these changes.
func (c *Comparer) resyncConsumers(ctx context.Context, stream *replica) {
	for _, consumer := range c.allReplicas() {
		if consumer.stream != stream || !consumer.actsOnGaps() || consumer.Node.Leader() {
			continue
		}
		consumer.resyncing.Store(true) // keeps the replica from being compared meanwhile
		snapshot, err := c.adoptSnapshot(ctx, consumer, consumer.Node.GroupLeader())
		if err == nil {
			err = c.replaceFromSnapshot(ctx, consumer, snapshot)
		}
		consumer.resyncing.Store(false)
		// Go on regardless: the consumer may be unable to elect a leader until the stream is resynced.
		if err != nil {
			c.Log.Warn("a consumer keeps its own state while its stream is resynced", "what", consumer.name, "why", err)
		}
	}
}

// actsOnGaps reports whether a consumer's follower changes its state when its stream lacks a message. With
// max_deliver, it forgets that the message has used up its deliveries. With cumulative acks, it postpones the
// redelivery forever.
func (r *replica) actsOnGaps() (acts bool) {
	// A Ledger is the delivery state of a consumer replica, with its configuration.
	r.StreamReplica().Consumers().WithConsumer(r.asset.ConsumerName, func(l seam.Ledger) {
		cfg := l.Config()
		acts = cfg.AckPolicy != server.AckNone && (cfg.MaxDeliver > 0 || cfg.AckPolicy != server.AckExplicit)
	})
	return acts
}

// dropIndexes removes a file store's index files and its list of lost messages. The refilled store reuses the block
// numbers, so stale indexes would appear to describe the new blocks.
func (c *Comparer) dropIndexes(r *replica) error {
	blocks := seam.FindBlocks(c.Server, r.asset.Account, r.asset.Stream)
	const raftLog = false // look up the directory of the stream's store, not of a Raft log
	files, found := c.Keys.Find(c.DataDir, r.asset.Account+"/"+r.asset.Stream, raftLog)
	if r.isConsumer() || blocks == nil || !found { // not a stream with a file store
		return nil
	}
	blocks.ClearLostSeqs()
	for _, name := range seam.DerivedFiles {
		if err := os.RemoveAll(filepath.Join(files.Dir, name)); err != nil {
			return err
		}
	}
	return nil
}
