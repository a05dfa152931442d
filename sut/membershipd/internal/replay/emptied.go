package replay

import (
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// RewriteEmptiedBlocks must be called when the starting server has opened a stream and adopted its emptied blocks.
// An earlier release may have left the records of purged messages in those blocks. After a clean stop the index hides
// these records, but the next crash would bring the messages back.
//
// A failure is only logged. The node must be able to start on a full disk, so that an operator can free space.
func (k *Keeper) RewriteEmptiedBlocks(account, stream string) {
	m, _ := seam.MachineOf(k.Server, account, stream)
	f := k.find(m)
	if f == nil || !f.files.records() {
		return
	}
	f.files.mu.Lock()
	defer f.files.mu.Unlock()
	rewrote, err := f.files.emptied.RewriteAll()
	k.Workarounds.CountIf(rewrote, workaround.LimitForgotten)
	if err != nil {
		k.Log.Error("cannot drop the records of removed messages, which a crash could bring back", "account", account,
			"stream", stream, "error", err)
	}
}

// emptiedBlock reports whether the removal of one message may have emptied the message's block. now is the store
// after that removal.
func (r *recorder) emptiedBlock(seq uint64, now seam.Extent) bool {
	return blocksDiffer(r.seen, now) || r.emptied.MayContain(seq)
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
func (r *recorder) recordEmptiedBlocks(seq uint64, now seam.Extent) error {
	switch seq {
	case 0:
		rewrote, err := r.emptied.FinishPurge(blocksDiffer(r.seen, now))
		r.set.CountIf(rewrote, workaround.LimitForgotten)
		return err
	case now.LastSeq: // the server has written this tombstone, to remember the last sequence
		return nil
	}
	if err := r.tombstone(seq); err != nil {
		return err
	}
	return r.end.Flush()
}

// finishEmptying follows a purge. One that ends at a deleted message, and leaves none, does not move the first
// sequence of the last block. The purged messages would return when the server reads that block again.
func (r *recorder) finishEmptying() (err error) {
	if now := r.end.Extent(); now.LastSeq > 0 && now.Msgs == 0 && min(now.FirstSeq, now.Begins) <= now.LastSeq {
		r.set.Count(workaround.PurgedCounted)
		_, err = r.store.Compact(now.LastSeq + 1) // begins a new block
	}
	return err
}
