package seam

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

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
	*timer = time.AfterFunc(interval/2+rand.N(interval/2+1), func() { //nolint:gosec // only jitter
		f()
		syncBlocks(a.store) // also schedules the timer again
	})
}

// CompactHeads compacts the blocks whose files may begin with a removed message whose tombstone the next periodic sync
// would drop. It reports whether it compacted any.
//
// The periodic sync compacts sparse blocks, and keeps a tombstone only if its message lies between two live messages of
// a block. But a removed message before a block's first live message can still be in that block's file, and without its
// tombstone it would return after a crash.
//
// For example, block 2 has messages 10 to 19, and block 3 has the tombstone of message 10. If the sync compacts only
// block 3, the tombstone is gone while the record of message 10 remains. So block 2 must be compacted first.
func (a *Appender) CompactHeads() (compacted bool, err error) {
	filesSyncLock.of(a.store).Lock() // waits for any Deferral to end
	defer filesSyncLock.of(a.store).Unlock()
	filesLock.of(a.store).RLock()
	blocks, first := slices.Clone(*filesBlocks.of(a.store)), filesState.of(a.store).FirstSeq
	filesLock.of(a.store).RUnlock()
	// The last block is never compacted. Go from the newest block to the oldest: a compaction can decompress an
	// earlier block, which may then be large enough for the sync to compact it too.
	for i := len(blocks) - 2; i > 0; i-- {
		// Collect the block's tombstones if the next sync is going to compact it.
		var atRisk []uint64
		a.withBlock(blocks[i], func(block *msgBlock) {
			idle := *blockNoCompact.of(block) && !*filesFirstMoved.of(a.store)
			if idle {
				return
			}
			sized := ensureRawBytesLoaded(block) == nil
			if sized && *blockBytes.of(block)*2 < *blockFileSize.of(block) {
				for _, t := range tombstones(block) {
					atRisk = append(atRisk, t.seq)
				}
			}
		})
		for _, seq := range atRisk {
			next := sort.Search(i, func(j int) bool { return atomic.LoadUint64(blockFirst.of(blocks[j])) > seq })
			// Skip the message unless it lies in the gap before the first live message of an earlier block.
			if seq < first || next == 0 || next == i || atomic.LoadUint64(blockLast.of(blocks[next-1])) >= seq {
				continue
			}
			// An emptied block may begin at the same sequence as the next block, which then has the message.
			for _, block := range blocks[next:i] {
				changed, errBlock := a.compactIfDirty(block)
				compacted, err = compacted || changed, errors.Join(err, errBlock)
				if !isEmptied(block) {
					break
				}
			}
		}
	}
	return compacted, err
}

// compactIfDirty compacts a block if its file may contain a message that was removed since its last compaction.
func (a *Appender) compactIfDirty(block *msgBlock) (compacted bool, err error) {
	a.withBlock(block, func(block *msgBlock) {
		live := *blockBytes.of(block)
		sized := ensureRawBytesLoaded(block) == nil
		if sized && a.mayExceed(block, live) && live != *blockCompactedBytes.of(block) {
			compacted, err = true, compactBlock(block, 0, nil)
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
	if listed, _ := a.byNumber(*blockNumber.of(block)); listed == block && a.writable() && !*blockClosed.of(block) {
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
		if first := atomic.LoadUint64(blockFirst.of(block)); first <= min(seq, atomic.LoadUint64(blockLast.of(block))) {
			break
		}
	}
	return seqset.Union(removed)
}
