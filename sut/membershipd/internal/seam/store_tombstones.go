package seam

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file keeps removed messages from returning after a crash. A file store keeps messages in numbered files called
// blocks. Removing a message leaves its record in its block, and appends a tombstone, a record that names the message,
// to the last block. A compaction rewrites a block without the removed records, and may drop tombstones.
//
// An expression such as *blockBytes.of(b) is a private field of the server's block or store (layout.go), and functions
// such as syncBlocks, the periodic sync, are the server's own (links.go).

// keepAllTombstones is the argument with which compactBlock drops only the records of removed messages.
const keepAllTombstones = 0

// BeforePeriodicSync makes the store's sync timer call f before each periodic sync.
func (a *Appender) BeforePeriodicSync(f func()) {
	timer := filesSyncTimer.of(a.store)
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if *timer == nil { // the store is closed
		return
	}
	(*timer).Stop()
	interval := filesConfig.of(a.store).SyncInterval
	// As in the server's setSyncTimer, the first delay is random, so that stores do not all sync at once. Later the
	// server only resets this timer, so f stays installed.
	*timer = time.AfterFunc(interval/2+rand.N(interval/2+1), func() { //nolint:gosec // only jitter
		f()
		syncBlocks(a.store) // also schedules the timer again
	})
}

// CompactHeads compacts the blocks whose head, the part of the file before the first live message, may hold a removed
// message whose tombstone the next periodic sync would drop. It reports whether it compacted any.
//
// The periodic sync compacts sparse blocks, and keeps a tombstone only if its message lies between two live messages of
// a block. But a removed message before a block's first live message can still be in that block's file, and without its
// tombstone it would return after a crash.
//
// For example, block 2 has messages 10 to 19, and block 3 has the tombstone of message 10. If the sync compacts only
// block 3, the tombstone is gone while the record of message 10 remains. So block 2 must be compacted first.
func (a *Appender) CompactHeads() (compacted bool, err error) {
	filesSyncLock.of(a.store).Lock() // waits for any GroupCommit in progress to end
	defer filesSyncLock.of(a.store).Unlock()
	filesLock.of(a.store).RLock()
	blocks := slices.Clone(*filesBlocks.of(a.store))
	firstSeq := filesState.of(a.store).FirstSeq
	filesLock.of(a.store).RUnlock()
	// The last block is never compacted. Go from the newest block to the oldest: a compaction can decompress an
	// earlier block, which may then be large enough for the sync to compact it too.
	for i := len(blocks) - 2; i > 0; i-- {
		for _, seq := range a.tombstonesAtRisk(blocks[i]) {
			if seq < firstSeq { // the message lies before the whole stream
				continue
			}
			// An emptied block may begin at the same sequence as the next block, which then has the message.
			for _, block := range blocksAfterGap(blocks[:i], seq) {
				changed, errBlock := a.compactIfDirty(block)
				compacted = compacted || changed
				err = errors.Join(err, errBlock)
				if !isEmptied(block) {
					break
				}
			}
		}
	}
	return compacted, err
}

// blocksAfterGap returns the blocks that begin after seq, if seq lies in the gap between the live messages of two
// blocks. Otherwise it returns nil.
func blocksAfterGap(blocks []*msgBlock, seq uint64) []*msgBlock {
	next := firstBlockAfter(blocks, seq)
	if next == 0 || next == len(blocks) {
		return nil
	}
	if atomic.LoadUint64(blockLast.of(blocks[next-1])) >= seq { // within a block, so the sync keeps the tombstone
		return nil
	}
	return blocks[next:]
}

// tombstonesAtRisk returns the sequences of a block's tombstones if the next periodic sync is going to compact the
// block, which it does if less than half of the file is live messages (the server's msgBlock.shouldCompactSync).
func (a *Appender) tombstonesAtRisk(block *msgBlock) (seqs []uint64) {
	a.withBlock(block, func(block *msgBlock) {
		// After a compaction that freed nothing, the server skips the block until the stream's first sequence moves.
		if *blockNoCompact.of(block) && !*filesFirstMoved.of(a.store) {
			return
		}
		sizeKnown := ensureRawBytesLoaded(block) == nil
		if sizeKnown && *blockBytes.of(block)*2 < *blockFileSize.of(block) {
			for _, t := range tombstones(block) {
				seqs = append(seqs, t.seq)
			}
		}
	})
	return seqs
}

// compactIfDirty compacts a block if its file may contain a message that was removed since its last compaction.
func (a *Appender) compactIfDirty(block *msgBlock) (compacted bool, err error) {
	a.withBlock(block, func(block *msgBlock) {
		live := *blockBytes.of(block)
		sizeKnown := ensureRawBytesLoaded(block) == nil
		mayHaveDeadRecords := sizeKnown && a.mayExceed(block, live) // the file may hold more than the live messages
		// blockCompactedBytes is the size of the live messages after the last compaction.
		if mayHaveDeadRecords && live != *blockCompactedBytes.of(block) {
			compacted, err = true, compactBlock(block, keepAllTombstones, nil)
		}
	})
	return compacted, err
}

// withBlock calls f with the locks that a compaction needs, unless the block has been removed or closed.
func (a *Appender) withBlock(block *msgBlock, f func(block *msgBlock)) {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	current, _ := a.byNumber(*blockNumber.of(block))
	if current == block && a.writable() && !*blockClosed.of(block) {
		f(block)
	}
}

// TombstonesSince returns the sequences of the tombstones that the store has written since it stored seq. The result
// may include earlier tombstones too.
func (a *Appender) TombstonesSince(seq uint64) (removed seqset.Set) {
	filesLock.of(a.store).RLock()
	blocks := slices.Clone(*filesBlocks.of(a.store))
	filesLock.of(a.store).RUnlock()
	for _, block := range slices.Backward(blocks) {
		a.withBlock(block, func(block *msgBlock) {
			for _, t := range tombstones(block) {
				removed = append(removed, seqset.Span{First: t.seq, Last: t.seq})
			}
		})
		// Stop at a block that has messages and begins at or before seq: earlier blocks were written before seq.
		if first := atomic.LoadUint64(blockFirst.of(block)); first <= min(seq, atomic.LoadUint64(blockLast.of(block))) {
			break
		}
	}
	return seqset.Union(removed)
}
