package seam

import (
	"errors"
	"io/fs"
	"os"
	"sync/atomic"
)

// This file keeps purged messages from coming back after a crash or a power failure. It works on the private fields
// (layout.go) and functions (links.go) of nats-server's file store.
//
// A file store keeps messages in numbered files called blocks. Removing a message normally appends a tombstone, a
// record that names the message, to the last block. The index is the file index.db, which a starting server trusts
// instead of reading the blocks.

// EmptiedBlocks finishes the removal of blocks whose last message was removed.
//
// When a purge or a deletion empties a block, nats-server writes no tombstones for those messages, because it expects
// to delete the block's file. That goes wrong in two ways:
//
//   - The server keeps the file if it contains a tombstone for a message in an earlier block. The file then still has
//     the records of the removed messages, and a start after a crash finds them.
//   - The server deletes the file but does not sync the directory, so a power failure can bring the file back.
//
// For example, block 1 has the messages 1 and 2, and block 2 has the message 3 and the tombstone of message 2. A purge
// of message 3 empties block 2. The file has to stay, or message 2 would return. But now message 3 returns, unless
// the file is rewritten with only the tombstone.
//
// It is not safe for concurrent use.
type EmptiedBlocks struct {
	appender  *Appender
	rewritten map[blockVersion]bool // the emptied blocks whose files are known to have only tombstones
}

// EmptiedBlocks returns an EmptiedBlocks that has not examined any block yet.
func (a *Appender) EmptiedBlocks() *EmptiedBlocks { return &EmptiedBlocks{appender: a} }

// MayContain reports whether the record of a removed message may be in the file of an emptied block.
func (e *EmptiedBlocks) MayContain(seq uint64) bool {
	filesLock.of(e.appender.store).RLock()
	defer filesLock.of(e.appender.store).RUnlock()
	blocks := *filesBlocks.of(e.appender.store)
	// An emptied block begins after its last sequence, so it is the first block that begins after seq.
	i := firstBlockAfter(blocks, seq)
	if i >= len(blocks)-1 { // there is none, or it is the last block, which is never an emptied one
		return false
	}
	if i > 0 && atomic.LoadUint64(blockLast.of(blocks[i-1])) >= seq { // seq belongs to the block before
		return false
	}
	return isEmptied(blocks[i])
}

// isEmptied reports whether a block has no messages left, in which case its first sequence is beyond its last.
func isEmptied(block *msgBlock) bool {
	return atomic.LoadUint64(blockFirst.of(block)) > atomic.LoadUint64(blockLast.of(block))
}

// FinishPurge makes a purge durable for the blocks that it has emptied. deleted tells whether the server has deleted
// a block's file. FinishPurge does nothing if the purge emptied no block, because tombstones record such a purge.
func (e *EmptiedBlocks) FinishPurge(deleted bool) (rewrote bool, err error) {
	store := e.appender.store
	filesLock.of(store).Lock()
	defer filesLock.of(store).Unlock()
	if !e.appender.writable() {
		return false, nil
	}
	due := e.dueForRewrite()
	if len(due) == 0 && !deleted {
		return false, nil
	}
	// Sync the last block first. It may have the roll-up that caused the purge, and a power failure must not take
	// that message after the messages that it replaces are gone.
	syncFile := flushLast(store)
	if err := recordWriteErr(store, syncFile()); err != nil {
		return false, err
	}
	// A start trusts the index if the last block has not changed, and this purge may have written nothing there.
	*filesChanges.of(store)++ // so the server writes a new index
	if err := os.Remove(e.appender.indexPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if rewrote, err = e.rewrite(due); err != nil {
		return rewrote, err
	}
	return rewrote, e.appender.syncBlockDir()
}

// RewriteAll rewrites every emptied block that still has records of messages. It leaves the index alone: in a store
// that was written without FinishPurge, only the index knows that these messages were removed.
func (e *EmptiedBlocks) RewriteAll() (rewrote bool, err error) {
	filesLock.of(e.appender.store).Lock()
	defer filesLock.of(e.appender.store).Unlock()
	if !e.appender.writable() {
		return false, nil
	}
	return e.rewrite(e.dueForRewrite())
}

// dueForRewrite lists the emptied blocks that have not been rewritten yet, and forgets the blocks that are gone. It
// needs the store's lock. The last block is never due: the server begins a new block when it empties the last one.
func (e *EmptiedBlocks) dueForRewrite() (due []*msgBlock) {
	blocks := *filesBlocks.of(e.appender.store)
	rewritten := make(map[blockVersion]bool, len(e.rewritten))
	for _, block := range blocks[:len(blocks)-1] {
		if !isEmptied(block) {
			continue
		}
		blockLock.of(block).RLock()
		version := versionOf(block)
		blockLock.of(block).RUnlock()
		if e.rewritten[version] {
			rewritten[version] = true
		} else {
			due = append(due, block)
		}
	}
	e.rewritten = rewritten
	return due
}

// rewrite reduces the given blocks to their tombstones. The caller must hold the store's lock.
func (e *EmptiedBlocks) rewrite(blocks []*msgBlock) (rewrote bool, _ error) {
	// With this flag set, the server syncs the compacted file before it replaces the old file.
	syncOnFlush := filesSyncOnFlush.of(e.appender.store)
	defer syncOnFlush.Store(syncOnFlush.Swap(true)) // set it now, and restore it on return
	for _, block := range blocks {
		changed, err := e.keepOnlyTombstones(block)
		if err != nil {
			return rewrote, err
		}
		rewrote = rewrote || changed
	}
	return rewrote, nil
}

// keepOnlyTombstones compacts an emptied block if it has tombstones, and its file may have other records too.
func (e *EmptiedBlocks) keepOnlyTombstones(block *msgBlock) (changed bool, err error) {
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	if err := ensureRawBytesLoaded(block); err != nil {
		return false, err
	}
	tombstoneBytes := uint64(len(tombstones(block))) * TombstoneSize
	changed = tombstoneBytes > 0 && e.appender.mayExceed(block, tombstoneBytes)
	if changed {
		endTime := *blockLastTime.of(block)
		if err := compactBlock(block, keepAllTombstones, nil); err != nil {
			return false, err
		}
		*blockLastTime.of(block) = endTime // the compaction has set it to zero: see [Blocks.FixEmptyBlockTimes]
	}
	e.rewritten[versionOf(block)] = true
	return changed, nil
}
