package seam

import (
	"errors"
	"math"
	"os"
	"slices"
	"time"
)

// This file frees disk space that a file store's own compaction does not. The store keeps messages in numbered files
// called blocks. Removing a message usually leaves its record in its block. A tombstone, which is a record appended to
// the last block, then marks the message as removed. nats-server writes a tombstone for an explicit deletion, but not
// when a limit evicts a message or when the whole block can be deleted; package replay adds the tombstones that are
// needed in those cases. The index is the file index.db, which a starting server trusts instead of reading the blocks.
//
// An expression such as *blockBytes.of(b) is a private field of the server's block or store (layout.go).

// A Cleanup rewrites all blocks of a store but the last, so that they contain only live messages. The server's own
// compaction does not achieve that: it keeps a tombstone for as long as its sequence lies between two live messages,
// even if the removed message's record is long gone.
//
// Dropping a tombstone is safe only once that record is gone from the disk, or the message would return after a crash.
// A tombstone is never in an earlier block than its message. So a Cleanup works from the oldest block to the newest,
// and makes each step durable before the next. When it reaches a block, no earlier file has a record that the block's
// tombstones refer to.
//
// Call [Cleanup.Plan], and then [Cleanup.Step] while [Cleanup.Pending] is true. A Cleanup is not safe for concurrent
// use.
type Cleanup struct {
	// PlannedExtent is how far the store had been written when Plan was called. The tombstones of later removals are kept.
	PlannedExtent Extent

	appender       *Appender
	todo           []blockVersion
	clean          map[blockVersion]bool // blocks whose files are known to have only live messages
	syncedBelow    uint32                // blocks with a lower number have been synced
	indexWrittenAt time.Time             // the result of indexTime when Plan was called
}

// A blockVersion identifies a block and its contents. It changes with each append and each removal.
type blockVersion struct {
	block      *msgBlock
	appendedAt int64  // the time of the last append
	liveBytes  uint64 // without removed messages and tombstones
}

func versionOf(locked *msgBlock) blockVersion {
	return blockVersion{block: locked, appendedAt: *blockLastWrite.of(locked), liveBytes: *blockBytes.of(locked)}
}

// Cleanup returns a Cleanup that has no plan yet.
func (a *Appender) Cleanup() *Cleanup { return &Cleanup{appender: a} }

// Plan discards the previous plan, and selects the blocks to clean. It selects none unless the files are more than
// twice as large as their live messages, so a Cleanup writes less than it frees. It does not read the files' contents.
func (c *Cleanup) Plan() {
	filesLock.of(c.appender.store).RLock()
	blocks := slices.Clone(*filesBlocks.of(c.appender.store))
	filesLock.of(c.appender.store).RUnlock()
	wasClean := c.clean
	*c = Cleanup{appender: c.appender, clean: map[blockVersion]bool{}}
	var fileBytes, liveBytes uint64
	for _, block := range blocks[:max(len(blocks)-1, 0)] { // all but the last
		c.appender.withBlock(block, func(block *msgBlock) {
			_ = ensureRawBytesLoaded(block) // on error, the block counts as small
			version := versionOf(block)
			fileBytes += *blockFileSize.of(block)
			liveBytes += version.liveBytes
			if wasClean[version] {
				c.clean[version] = true
			} else {
				c.todo = append(c.todo, version)
			}
		})
	}
	if fileBytes <= 2*liveBytes {
		c.todo = nil
		return
	}
	c.indexWrittenAt, c.PlannedExtent = c.indexTime(), c.appender.Extent()
}

// Pending reports whether the plan has a step left.
func (c *Cleanup) Pending() bool { return len(c.todo) > 0 }

// Step cleans the next block, and blocks writes to the store while it does. An error ends the plan.
func (c *Cleanup) Step() error {
	lock := filesLock.of(c.appender.store)
	lock.RLock()
	paths := c.takeUnsyncedPaths()
	lock.RUnlock()
	err := c.sync(paths) // sync without the lock first, to leave little to sync while we hold it

	filesSyncLock.of(c.appender.store).Lock() // waits for any GroupCommit to end
	defer filesSyncLock.of(c.appender.store).Unlock()
	filesIndexLock.of(c.appender.store).Lock()
	defer filesIndexLock.of(c.appender.store).Unlock()
	lock.Lock()
	defer lock.Unlock()
	if !c.appender.writable() {
		c.todo = nil
		return nil
	}
	if err == nil {
		err = c.syncRemovals()
	}
	// The kernel reports a failed sync only once, so a retry would wrongly succeed. Record the error in the store.
	if err = recordWriteErr(c.appender.store, err); err == nil {
		err = c.cleanNext()
	}
	if err != nil {
		c.todo = nil
	}
	return err
}

// syncRemovals makes the writes durable that caused the store's removals. Otherwise a power failure could lose a key's
// new value after we have dropped the old value from its file. The caller must hold the store's lock.
func (c *Cleanup) syncRemovals() error {
	return errors.Join(flushLastBlock(c.appender.store), c.dropIndex(), c.sync(c.takeUnsyncedPaths()))
}

// dropIndex deletes the index if a starting server could mistake it for current after we have changed a block. An index
// that was written before Plan can stay if the store has had new messages since then.
func (c *Cleanup) dropIndex() error {
	*filesChanges.of(c.appender.store)++ // so the server writes a new one
	writtenAt := c.indexTime()
	noIndex := writtenAt.IsZero()
	predatesPlan := writtenAt.Equal(c.indexWrittenAt)
	visiblyOutdated := predatesPlan && filesState.of(c.appender.store).LastSeq > c.PlannedExtent.LastSeq
	if noIndex || visiblyOutdated {
		return nil
	}
	return os.Remove(c.appender.indexPath())
}

// cleanNext compacts or removes the next block of the plan. The caller must hold the store's lock.
func (c *Cleanup) cleanNext() error {
	planned, block := c.todo[0], c.todo[0].block
	c.todo = c.todo[1:]
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	switch current, last := c.appender.byNumber(*blockNumber.of(block)); {
	case current != block: // the server has removed it
		return nil
	case last, versionOf(block).appendedAt != planned.appendedAt: // the store was truncated
		c.todo = nil
		return nil
	case *blockMsgs.of(block) == 0: // a compaction would leave an empty file, which looks like damage
		return c.appender.remove(block)
	}
	// With this flag set, the server syncs the compacted file before it replaces the old file.
	syncOnFlush := filesSyncOnFlush.of(c.appender.store)
	// Swap runs now, and the deferred Store restores the old value.
	defer syncOnFlush.Store(syncOnFlush.Swap(true))
	const keepTombstonesFrom = math.MaxUint64           // keeps none
	err := compactBlock(block, keepTombstonesFrom, nil) // the server's msgBlock.compactWithFloor
	c.clean[versionOf(block)] = err == nil
	return err
}

// takeUnsyncedPaths returns the paths of the block and key files that may have changed since the previous call. The
// caller must hold the store's lock.
func (c *Cleanup) takeUnsyncedPaths() (paths []string) {
	from := c.syncedBelow // includes the previous call's last block, which may have grown since
	for _, block := range slices.Backward(*filesBlocks.of(c.appender.store)) {
		if *blockNumber.of(block) < from {
			break
		}
		c.syncedBelow = max(c.syncedBelow, *blockNumber.of(block))
		blockLock.of(block).RLock()
		if path := *blockPath.of(block); !c.clean[versionOf(block)] {
			paths = append(paths, path, keyPath(path))
		}
		blockLock.of(block).RUnlock()
	}
	slices.Reverse(paths)
	return paths
}

// sync syncs the given files, and then their directory so that deleted blocks stay deleted.
func (c *Cleanup) sync(paths []string) error {
	for _, path := range paths {
		if err := syncBlock(nil, path); err != nil { // nil: there is no open file
			return err
		}
	}
	return c.appender.syncBlockDir()
}

// indexTime returns when the server last wrote the index, or the zero time if there is no index.
func (c *Cleanup) indexTime() time.Time {
	info, err := os.Stat(c.appender.indexPath())
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
