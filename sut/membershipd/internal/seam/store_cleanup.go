package seam

import (
	"errors"
	"math"
	"os"
	"slices"
	"time"
)

// A Cleanup reduces the blocks before a store's last one to their live messages. The server's own compaction keeps
// a tombstone for as long as its sequence lies between two live messages, even if the record is long gone.
//
// A tombstone never precedes its message. So a Cleanup goes from the oldest block to the newest, and makes each
// step durable before the next. By then no earlier file has a record for the block's tombstones.
//
// It is not safe for concurrent use.
type Cleanup struct {
	// Began is the store at the time of Plan. The tombstones of later removals stay.
	Began Extent

	end     *Appender
	todo    []blockVersion
	clean   map[blockVersion]bool // these have only live messages, also on the disk
	synced  uint32                // the blocks before this number
	indexed time.Time             // see indexTime; at the time of Plan
}

// A blockVersion changes with each append and each removal.
type blockVersion struct {
	block    *msgBlock
	appended int64
	live     uint64
}

func versionOf(locked *msgBlock) blockVersion {
	return blockVersion{locked, *blockAppended.of(locked), *blockBytes.of(locked)}
}

// Cleanup returns one without a plan.
func (a *Appender) Cleanup() *Cleanup { return &Cleanup{end: a} }

// Plan begins anew. It finds work only if the blocks take more than twice their live bytes, so a Cleanup writes less
// than it frees. It reads no file.
func (c *Cleanup) Plan() {
	filesLock.of(c.end.store).RLock()
	blocks := slices.Clone(*filesBlocks.of(c.end.store))
	filesLock.of(c.end.store).RUnlock()
	wasClean := c.clean
	*c = Cleanup{end: c.end, clean: map[blockVersion]bool{}}
	var size, live uint64
	for _, block := range blocks[:max(len(blocks)-1, 0)] {
		c.end.withBlock(block, func(block *msgBlock) {
			_ = sizeBlock(block) // else it counts as small
			now := versionOf(block)
			size, live = size+*blockFileSize.of(block), live+now.live
			if wasClean[now] {
				c.clean[now] = true
			} else {
				c.todo = append(c.todo, now)
			}
		})
	}
	if size <= 2*live {
		c.todo = nil
		return
	}
	c.indexed, c.Began = c.indexTime(), c.end.Extent()
}

// Pending reports whether the plan has a step left.
func (c *Cleanup) Pending() bool { return len(c.todo) > 0 }

// Step cleans the next block. Writes wait for that. An error ends the plan.
func (c *Cleanup) Step() error {
	lock := filesLock.of(c.end.store)
	lock.RLock()
	paths := c.unsynced()
	lock.RUnlock()
	err := c.sync(paths) // that leaves little to sync under the lock

	filesSyncLock.of(c.end.store).Lock() // not during a Deferral
	defer filesSyncLock.of(c.end.store).Unlock()
	filesIndexLock.of(c.end.store).Lock()
	defer filesIndexLock.of(c.end.store).Unlock()
	lock.Lock()
	defer lock.Unlock()
	if !c.end.writable() {
		c.todo = nil
		return nil
	}
	if err == nil {
		err = c.syncRemovals()
	}
	if err = keepWriteErr(c.end.store, err); err == nil { // the kernel reports a failed sync only once
		err = c.cleanNext()
	}
	if err != nil {
		c.todo = nil
	}
	return err
}

// syncRemovals makes durable why the locked store has removed messages. Otherwise a power failure could take a key's
// new value after its old one is gone.
func (c *Cleanup) syncRemovals() error {
	return errors.Join(flushLastBlock(c.end.store), c.dropIndex(), c.sync(c.unsynced()))
}

// dropIndex removes an index that a start could take for current, although its blocks have changed.
func (c *Cleanup) dropIndex() error {
	*filesChanges.of(c.end.store)++ // so the server writes a new one
	written := c.indexTime()
	outdated := written.Equal(c.indexed) && filesState.of(c.end.store).LastSeq > c.Began.LastSeq
	if written.IsZero() || outdated {
		return nil
	}
	return os.Remove(c.end.indexPath())
}

// cleanNext needs the store's lock.
func (c *Cleanup) cleanNext() error {
	planned, block := c.todo[0], c.todo[0].block
	c.todo = c.todo[1:]
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	switch listed, last := c.end.numbered(*blockNumber.of(block)); {
	case listed != block:
		return nil
	case last, versionOf(block).appended != planned.appended: // the store was cut back
		c.todo = nil
		return nil
	case *blockMsgs.of(block) == 0: // a compaction would leave an empty file, which looks like damage
		return c.end.remove(block)
	}
	syncs := filesSyncOnFlush.of(c.end.store) // with it, the server syncs the new file before it replaces the old one
	defer syncs.Store(syncs.Swap(true))
	err := compactBlock(block, math.MaxUint64, nil)
	c.clean[versionOf(block)] = err == nil
	return err
}

// unsynced lists the files that may have changed since the last call. It needs the store's lock.
func (c *Cleanup) unsynced() (paths []string) {
	from := c.synced
	for _, block := range slices.Backward(*filesBlocks.of(c.end.store)) {
		if *blockNumber.of(block) < from {
			break
		}
		c.synced = max(c.synced, *blockNumber.of(block))
		blockLock.of(block).RLock()
		if path := *blockPath.of(block); !c.clean[versionOf(block)] {
			paths = append(paths, path, keyPath(path))
		}
		blockLock.of(block).RUnlock()
	}
	slices.Reverse(paths)
	return paths
}

// sync includes the directory, for the blocks that are gone.
func (c *Cleanup) sync(paths []string) error {
	for _, path := range paths {
		if err := syncBlock(nil, path); err != nil {
			return err
		}
	}
	return c.end.syncBlockDir()
}

// indexTime is when the server wrote its index; zero if there is none.
func (c *Cleanup) indexTime() time.Time {
	info, err := os.Stat(c.end.indexPath())
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
