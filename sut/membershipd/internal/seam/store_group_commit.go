package seam

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// This file implements group commit for file stores that sync every write.
//
// Such a store pays one fsync for each message. During a GroupCommit, writes accumulate in the last block's cache
// instead, and Commit writes and syncs them together. The caller must keep the effects of those writes from escaping
// before Commit: it holds back acks and deliveries with an Outbox, guards consumer state with ConsumerFiles, and defers
// only the changes that Appender.OnlyAppends accepts.
//
// The code works on private fields of nats-server's fileStore and of its blocks, the message files:
// *filesChanges.of(s) is s.dirty, for example (layout.go). The index is the file index.db, which a starting server
// trusts instead of reading the blocks, so it must never list a message that is not on disk.

// SyncsEachWrite reports whether the server syncs this store after each message and each removal.
func (a *Appender) SyncsEachWrite() bool {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	return filesSyncAlways.of(a.store).Load()
}

// WritePosition returns the last block's number, the size of its file, and the number of further bytes that are only in
// its cache. It fails if the server has closed that file.
func (a *Appender) WritePosition() (block uint32, size int64, cached uint64, _ error) {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	if !a.writable() {
		return 0, 0, 0, server.ErrStoreClosed
	}
	blocks := *filesBlocks.of(a.store)
	last := blocks[len(blocks)-1]
	blockLock.of(last).RLock()
	defer blockLock.of(last).RUnlock()
	info, err := (*blockFile.of(last)).Stat()
	if err != nil {
		return 0, 0, 0, err
	}
	total := *blockFileSize.of(last)                 // includes what is not flushed yet
	cached = total - min(total, uint64(info.Size())) //nolint:gosec // a size
	return *blockNumber.of(last), info.Size(), cached, nil
}

// A GroupCommit keeps the writes to a store that syncs each write (see [Appender.SyncsEachWrite]) in the cache of its
// last block, until Commit. In the meantime no message expires, and the server neither compacts blocks in the
// background nor writes the index. If anything else flushes the cache, it also syncs it, as usual.
//
// The diagram shows when each lock is held. Locks are acquired from top to bottom.
//
//	                 BeginGroupCommit      writes      sync      Commit
//	syncMu (filesSyncLock)      [=====================================]    no background sync or compaction
//	wfsmu  (filesIndexLock)     [=====================================]    no index of unsynced messages
//	GroupCommit.syncMu                               [======]  [======]    one sync at a time
//	mu     (filesLock)          [===]     [] [] []   [=]  [=]  [=]  [=]    free while the disk syncs
//
// From BeginGroupCommit to Commit, the store's flush-in-place flag is also cleared, and its expiry is suspended.
type GroupCommit struct {
	store          *fileStore
	hadExpiryTimer bool // whether the store had an expiry timer at the start

	syncMu  sync.Mutex // guards the fields below
	changes int        // the store's change counter at the start, or at the last sync
	ended   bool
	err     error
}

// BeginGroupCommit starts a GroupCommit, which the caller must end with Commit. It returns nil if the server is
// syncing, compacting, writing the index or expiring messages, if expiry is suspended, if the last block's file is
// closed, or if the store has had a write error.
func (a *Appender) BeginGroupCommit() *GroupCommit {
	g := &GroupCommit{store: a.store}
	if !filesSyncLock.of(a.store).TryLock() {
		return nil
	}
	if filesIndexLock.of(a.store).TryLock() {
		if g.begin() {
			return g
		}
		filesIndexLock.of(a.store).Unlock()
	}
	filesSyncLock.of(a.store).Unlock()
	return nil
}

// begin switches the store to deferred writes, and reports whether that was possible.
func (g *GroupCommit) begin() bool {
	s := fieldsInFiles(g.store)
	s.lock.Lock()
	defer s.lock.Unlock()
	switch file, _ := lastFile(g.store); {
	case file == nil, *filesWriteErr.of(g.store) != nil:
		return false
	case *s.expirySuspended, *filesExpiring.of(g.store):
		return false
	}
	*filesFlushInPlace.of(g.store) = false // fileStore.fip: while set, each write goes straight to the file
	*s.expirySuspended = true
	g.hadExpiryTimer = *s.timer != nil
	g.changes = *filesChanges.of(g.store)
	return true
}

// Commit writes and syncs the deferred writes, and ends the GroupCommit. Readers of the store are not blocked during
// the sync. After an error, the store accepts no more writes.
func (g *GroupCommit) Commit() error {
	defer filesSyncLock.of(g.store).Unlock()
	defer filesIndexLock.of(g.store).Unlock()
	g.syncMu.Lock()
	defer g.syncMu.Unlock()
	filesLock.of(g.store).Lock()
	defer filesLock.of(g.store).Unlock()
	g.syncChanges()
	*filesFlushInPlace.of(g.store) = !filesConfig.of(g.store).AsyncFlush // back to the configured value
	g.ended = true
	g.resumeExpiry()
	return g.err
}

// sync makes the writes so far durable, without ending the GroupCommit. Any goroutine may call it, even after Commit.
func (g *GroupCommit) sync() error {
	g.syncMu.Lock()
	defer g.syncMu.Unlock()
	if !g.ended {
		filesLock.of(g.store).Lock()
		defer filesLock.of(g.store).Unlock()
		g.syncChanges()
	}
	return g.err
}

// syncChanges writes and syncs the last block if the store has changed. The caller must hold g.syncMu and the store's
// lock. syncChanges releases the store's lock while it waits for the disk.
func (g *GroupCommit) syncChanges() {
	var err error
	if changes := *filesChanges.of(g.store); changes != g.changes {
		g.changes = changes
		syncFile := flushLast(g.store)
		filesLock.of(g.store).Unlock()
		err = syncFile()
		filesLock.of(g.store).Lock()
	}
	g.err = recordWriteErr(g.store, err)
}

// SyncDeferred makes the writes of the current [GroupCommit] durable. It does nothing if there is no GroupCommit.
func (a *Appender) SyncDeferred() error {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	// A GroupCommit is recognized by its effect: flush-in-place is off in a store that syncs each write.
	if *filesFlushInPlace.of(a.store) || !filesSyncAlways.of(a.store).Load() {
		return nil
	}
	syncFile := flushLast(a.store)
	return recordWriteErr(a.store, syncFile())
}

// resumeExpiry lets messages expire again. If the expiry timer fired during the GroupCommit, fileStore.expireMsgs found
// expiry suspended and cancelled the timer, so resumeExpiry runs the check that was missed. The caller must hold the
// store's lock.
func (g *GroupCommit) resumeExpiry() {
	s := fieldsInFiles(g.store)
	*s.expirySuspended = false
	if g.hadExpiryTimer && *s.timer == nil {
		*filesExpiring.of(g.store) = true // set it now, or new GroupCommits could starve the check
		go expireFileMsgs(g.store)
		return
	}
	resetFileAgeCheck(g.store, 0) // 0 lets the server choose the delay
}

// flushLast writes the last block's cache to its file, and returns a function that syncs the file and reports any error
// of either step. The caller must hold the store's lock for flushLast, but not for the returned function.
func flushLast(store *fileStore) (syncFile func() error) {
	err := flushWithoutSync(store)
	file, path := lastFile(store)
	return func() error { return cmp.Or(err, syncBlock(file, path)) }
}

// flushWithoutSync flushes the last block without syncing it. The caller must hold the store's lock.
//
// The server syncs a block on each flush while syncAlways is set, so we clear that flag briefly. But consumers read
// syncAlways and syncOnFlush without the lock, and sync their own files only if one of them is set. So we set
// syncOnFlush first, and restore it last.
func flushWithoutSync(store *fileStore) error {
	always, onFlush := filesSyncAlways.of(store), filesSyncOnFlush.of(store)
	wasOnFlush := onFlush.Swap(true)
	wasAlways := always.Swap(false)
	err := flushLastBlock(store)
	always.Store(wasAlways)
	onFlush.Store(wasOnFlush)
	return err
}

// lastFile returns the last block's file, which is nil if the server has closed it, and its path. The caller must hold
// the store's lock.
func lastFile(store *fileStore) (_ *os.File, path string) {
	blocks := *filesBlocks.of(store)
	if len(blocks) == 0 {
		return nil, ""
	}
	last := blocks[len(blocks)-1]
	blockLock.of(last).RLock()
	defer blockLock.of(last).RUnlock()
	return *blockFile.of(last), *blockPath.of(last)
}

// syncBlock syncs file. If file is nil or the server has closed it, syncBlock opens path and syncs that instead. A file
// that no longer exists, for example because its stream was deleted, needs no sync.
func syncBlock(file *os.File, path string) error {
	if file != nil {
		if err := file.Sync(); !errors.Is(err, fs.ErrClosed) {
			return err
		}
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0) //nolint:gosec // the server's own path
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// recordWriteErr makes err, which may be nil, the store's write error unless it already has one. It returns the store's
// write error. The caller must hold the store's lock.
func recordWriteErr(store *fileStore, err error) error {
	first := filesWriteErr.of(store)
	*first = cmp.Or(*first, err)
	if *first != nil {
		// The server writes no index while fileStore.dirty is 0. An index would list messages that the disk may lack.
		*filesChanges.of(store) = 0
	}
	return *first
}

// blockGroupCommits waits for the current [GroupCommit] to end, and keeps a new one from starting until done is called.
func blockGroupCommits(store server.StreamStore) (done func()) {
	if store.Type() != server.FileStorage || !AppenderOf(store).SyncsEachWrite() {
		return func() {}
	}
	lock := filesSyncLock.of(pointerIn[fileStore](store))
	lock.Lock()
	return lock.Unlock
}
