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

// BeforePeriodicSync has the store's timer call f before each sync.
func (a *Appender) BeforePeriodicSync(f func()) {
	timer := filesSyncTimer.of(a.store)
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if *timer == nil { // the store is closed
		return
	}
	(*timer).Stop()
	interval := filesConfig.of(a.store).SyncInterval
	*timer = time.AfterFunc(interval/2+rand.N(interval/2+1), func() { //nolint:gosec // it spreads the syncs
		f()
		syncBlocks(a.store) // it resets the timer
	})
}

// CompactHeads compacts the blocks that may begin with a message whose tombstone the next sync drops.
//
// A sync compacts blocks, and keeps a tombstone only if its message lies between two live ones of a block. A
// message before the first live one can still be in that file, and would return after a crash.
func (a *Appender) CompactHeads() (compacted bool, err error) {
	filesSyncLock.of(a.store).Lock() // not during a Deferral
	defer filesSyncLock.of(a.store).Unlock()
	filesLock.of(a.store).RLock()
	blocks, first := slices.Clone(*filesBlocks.of(a.store)), filesState.of(a.store).FirstSeq
	filesLock.of(a.store).RUnlock()
	// The last block is never compacted. Go from the newest block to the oldest: a compaction can decompress an
	// earlier block, which may then be large enough for the sync to compact it too.
	for i := len(blocks) - 2; i > 0; i-- {
		var due []uint64
		a.withBlock(blocks[i], func(block *msgBlock) {
			idle := *blockNoCompact.of(block) && !*filesFirstMoved.of(a.store)
			if idle {
				return
			}
			sized := sizeBlock(block) == nil
			if sized && *blockBytes.of(block)*2 < *blockFileSize.of(block) {
				for _, t := range tombstones(block) {
					due = append(due, t.seq)
				}
			}
		})
		for _, seq := range due {
			next := sort.Search(i, func(j int) bool { return atomic.LoadUint64(blockFirst.of(blocks[j])) > seq })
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

// compactIfDirty compacts a block whose file may have a message that was removed since its last compaction.
func (a *Appender) compactIfDirty(block *msgBlock) (compacted bool, err error) {
	a.withBlock(block, func(block *msgBlock) {
		live := *blockBytes.of(block)
		sized := sizeBlock(block) == nil
		if sized && a.mayExceed(block, live) && live != *blockCompacted.of(block) {
			compacted, err = true, compactBlock(block, 0, nil)
		}
	})
	return compacted, err
}

// withBlock calls f with the locks that a compaction needs, unless the block was removed.
func (a *Appender) withBlock(block *msgBlock, f func(block *msgBlock)) {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	if listed, _ := a.numbered(*blockNumber.of(block)); listed == block && a.writable() && !*blockClosed.of(block) {
		f(block)
	}
}

// TombstonesSince lists the removals that a store has recorded since it stored a sequence, and some earlier ones.
func (a *Appender) TombstonesSince(seq uint64) (all seqset.Set) {
	filesLock.of(a.store).RLock()
	blocks := slices.Clone(*filesBlocks.of(a.store))
	filesLock.of(a.store).RUnlock()
	for _, block := range slices.Backward(blocks) {
		a.withBlock(block, func(block *msgBlock) {
			for _, t := range tombstones(block) {
				all = append(all, seqset.Span{First: t.seq, Last: t.seq})
			}
		})
		if first := atomic.LoadUint64(blockFirst.of(block)); first <= min(seq, atomic.LoadUint64(blockLast.of(block))) {
			break
		}
	}
	return seqset.Union(all)
}
