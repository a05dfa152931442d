package replay

import (
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file records removals that empty a block. nats-server writes no tombstones for them, because it expects
// to delete the block's file. But the file stays if it has tombstones for earlier blocks, and a power failure
// can undo its deletion. Either way the messages would reappear. [seam.EmptiedBlocks] has an example.

// RewriteEmptiedBlocks must be called when the starting server has opened a stream and adopted its emptied blocks.
// An earlier release may have left the records of purged messages in those blocks. After a clean stop the index hides
// these records, but the next crash would bring the messages back.
//
// A failure is only logged. The node must be able to start on a full disk, so that an operator can free space.
func (k *Keeper) RewriteEmptiedBlocks(account, stream string) {
	m, _ := seam.FindStream(k.Server, account, stream)
	replica := k.find(m)
	if replica == nil || !replica.recorder.enabled() {
		return
	}
	replica.recorder.mu.Lock()
	defer replica.recorder.mu.Unlock()
	rewrote, err := replica.recorder.emptied.RewriteAll()
	k.Workarounds.CountIf(rewrote, workaround.RecordRemovals)
	if err != nil {
		k.Log.Error("cannot drop the records of removed messages, which a crash could bring back", "account", account,
			"stream", stream, "error", err)
	}
}

// mayHaveEmptiedBlock reports whether the removal of one message may have emptied the message's block. after is
// the store's extent after that removal.
func (r *recorder) mayHaveEmptiedBlock(seq uint64, after seam.Extent) bool {
	return blocksDiffer(r.extent, after) || r.emptied.MayContain(seq)
}

// blocksDiffer reports whether the server has added or deleted a block between two states of a store.
func blocksDiffer(before, after seam.Extent) bool {
	return after.Last != before.Last || after.Blocks != before.Blocks
}

// recordEmptiedBlocks makes a removal durable that the server may not have recorded, because it emptied a block.
// [seam.EmptiedBlocks] describes the problem. seq is the removed message, or 0 if several messages were removed.
//
// One message gets a tombstone, which is cheap enough for a work queue that empties a block with every job. The
// server does not tell which messages a purge has removed, so the files of the emptied blocks are rewritten instead.
func (r *recorder) recordEmptiedBlocks(seq uint64, after seam.Extent) error {
	switch seq {
	case 0:
		rewrote, err := r.emptied.FinishPurge(blocksDiffer(r.extent, after))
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
	if emptied && min(extent.FirstSeq, extent.LastBlockFirstSeq) <= extent.LastSeq {
		r.workarounds.Count(workaround.FinishFullPurge)
		_, err = r.store.Compact(extent.LastSeq + 1) // begins a new block
	}
	return err
}
