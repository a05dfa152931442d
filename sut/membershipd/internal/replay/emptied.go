package replay

import (
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps removed messages from reappearing after a crash. A file store keeps its messages in block files, and
// normally records a removal by appending a tombstone. nats-server writes no tombstone for a removal that empties a
// block, because it expects to delete the block's file. But the file stays if it has tombstones for earlier blocks,
// and a power failure can undo its deletion. Either way the messages would reappear. [seam.EmptiedBlocks] has an
// example.
//
// The recorder is told of each removal. It compares the store's extent (its sequences and blocks) before the removal,
// in r.extent, with the extent afterwards, and writes what the server left out.

// RewriteEmptiedBlocks must be called when the starting server has opened a stream and adopted its emptied blocks.
// An earlier release may have left the records of purged messages in those blocks. After a clean stop the index hides
// these records, but the next crash would bring the messages back.
//
// A failure is only logged. The node must be able to start on a full disk, so that an operator can free space.
func (k *Tracker) RewriteEmptiedBlocks(account, stream string) {
	m, _ := seam.FindStream(k.Server, account, stream)
	replica := k.find(m)
	if replica == nil || !replica.recorder.enabled() {
		return
	}
	replica.recorder.mu.Lock()
	defer replica.recorder.mu.Unlock()
	rewrote, err := replica.recorder.emptiedBlocks.RewriteAll()
	k.Workarounds.CountIf(rewrote, workaround.RecordRemovals) // the metric for removals that a crash would undo
	if err != nil {
		k.Log.Error("cannot drop the records of removed messages, which a crash could bring back", "account", account,
			"stream", stream, "error", err)
	}
}

// mayHaveEmptiedBlock reports whether the removal of one message may have emptied the message's block. after is
// the store's extent after that removal.
func (r *recorder) mayHaveEmptiedBlock(seq uint64, after seam.Extent) bool {
	return blocksDiffer(r.extent, after) || r.emptiedBlocks.MayContain(seq)
}

// blocksDiffer reports whether the server has added or deleted a block between two states of a store.
func blocksDiffer(before, after seam.Extent) bool {
	// Last is the number of the last block. It reveals an addition and a deletion that leave the count unchanged.
	return after.Last != before.Last || after.Blocks != before.Blocks
}

// recordEmptiedBlocks makes a removal durable that the server may not have recorded, because it emptied a block.
// [seam.EmptiedBlocks] describes the problem. seq is the removed message, or severalMessages.
//
// One message gets a tombstone, which is cheap enough for a work queue that empties a block with every job. The
// server does not tell which messages a purge has removed, so the files of the emptied blocks are rewritten instead.
func (r *recorder) recordEmptiedBlocks(seq uint64, after seam.Extent) error {
	switch seq {
	case severalMessages:
		rewrote, err := r.emptiedBlocks.FinishPurge(blocksDiffer(r.extent, after))
		r.workarounds.CountIf(rewrote, workaround.RecordRemovals)
		return err
	case after.LastSeq: // the server has written this tombstone, to remember the last sequence
		return nil
	}
	if err := r.writeTombstone(seq); err != nil {
		return err
	}
	return r.appender.Flush()
}

// finishFullPurge is called after a purge. If a purge ends at a deleted message and leaves the stream empty,
// the server does not advance the last block's first sequence, and the purged messages would reappear when it
// reads that block again.
func (r *recorder) finishFullPurge() (err error) {
	extent := r.appender.Extent()
	emptied := extent.LastSeq > 0 && extent.Msgs == 0
	// In a properly emptied store, both first sequences are LastSeq+1.
	if emptied && min(extent.FirstSeq, extent.LastBlockFirstSeq) <= extent.LastSeq {
		r.workarounds.Count(workaround.FinishFullPurge)
		_, err = r.store.Compact(extent.LastSeq + 1) // begins a new block
	}
	return err
}
