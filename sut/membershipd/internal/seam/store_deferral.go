package seam

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// SyncsEachWrite reports whether the server syncs this store after each message and each removal.
func (a *Appender) SyncsEachWrite() bool {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	return filesSyncAlways.of(a.store).Load()
}

// Written returns the number of the last block, the size of its file, and how many more bytes wait in its cache.
// It fails if the server has closed that file.
func (a *Appender) Written() (block uint32, size int64, cached uint64, _ error) {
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
	all := *blockFileSize.of(last)
	return *blockNumber.of(last), info.Size(), all - min(all, uint64(info.Size())), nil //nolint:gosec // a size
}

// A Deferral keeps the writes to such a store in the cache of its last block. Meanwhile nothing expires, and the
// server neither compacts blocks in the background nor writes its index. Whatever else writes the cache out also
// syncs it, as always.
//
// It takes these locks, from the top down:
//
//	                            Defer      writes      sync      Commit
//	syncMu (filesSyncLock)      [=====================================]    no background sync or compaction
//	wfsmu  (filesIndexLock)     [=====================================]    no index of unsynced messages
//	Deferral.syncing                                 [======]  [======]    one sync at a time
//	mu     (filesLock)          [===]     [] [] []   [=]  [=]  [=]  [=]    free while the disk syncs
//
// From Defer to Commit it also clears the store's flag to flush each write in place, and holds its expiry.
type Deferral struct {
	store   *fileStore
	expires bool // the store had a timer for that

	syncing sync.Mutex // guards the rest
	changes int        // of the store, at the beginning or the last sync
	ended   bool
	err     error
}

// Defer returns nil while the server is at one of those tasks, has closed the last block, or has had an error.
func (a *Appender) Defer() *Deferral {
	d := &Deferral{store: a.store}
	if !filesSyncLock.of(a.store).TryLock() {
		return nil
	}
	if filesIndexLock.of(a.store).TryLock() {
		if d.begin() {
			return d
		}
		filesIndexLock.of(a.store).Unlock()
	}
	filesSyncLock.of(a.store).Unlock()
	return nil
}

func (d *Deferral) begin() bool {
	s := fieldsInFiles(d.store)
	s.lock.Lock()
	defer s.lock.Unlock()
	switch file, _ := lastFile(d.store); {
	case file == nil, *filesWriteErr.of(d.store) != nil:
		return false
	case *s.held, *filesExpiring.of(d.store):
		return false
	}
	*filesFlushInPlace.of(d.store), *s.held, d.expires = false, true, *s.timer != nil
	d.changes = *filesChanges.of(d.store)
	return true
}

// Commit writes and syncs all, and ends the deferral. Readers do not wait for the disk. After an error the store
// takes no more writes.
func (d *Deferral) Commit() error {
	defer filesSyncLock.of(d.store).Unlock()
	defer filesIndexLock.of(d.store).Unlock()
	d.syncing.Lock()
	defer d.syncing.Unlock()
	filesLock.of(d.store).Lock()
	defer filesLock.of(d.store).Unlock()
	d.syncChanges()
	*filesFlushInPlace.of(d.store), d.ended = !filesConfig.of(d.store).AsyncFlush, true
	d.resumeExpiry()
	return d.err
}

// sync makes durable what the deferral has so far. Any goroutine may call it, also after Commit.
func (d *Deferral) sync() error {
	d.syncing.Lock()
	defer d.syncing.Unlock()
	if !d.ended {
		filesLock.of(d.store).Lock()
		defer filesLock.of(d.store).Unlock()
		d.syncChanges()
	}
	return d.err
}

// syncChanges needs both locks. It gives that of the store up while it waits for the disk.
func (d *Deferral) syncChanges() {
	var err error
	if changes := *filesChanges.of(d.store); changes != d.changes {
		d.changes = changes
		syncFile := writeLast(d.store)
		filesLock.of(d.store).Unlock()
		err = syncFile()
		filesLock.of(d.store).Lock()
	}
	d.err = keepWriteErr(d.store, err)
}

// SyncDeferred makes durable what a [Deferral] has so far, if there is one.
func (a *Appender) SyncDeferred() error {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if *filesFlushInPlace.of(a.store) || !filesSyncAlways.of(a.store).Load() {
		return nil
	}
	return keepWriteErr(a.store, writeLast(a.store)())
}

// resumeExpiry needs the store's lock. A timer that fires while expiry is held removes itself.
func (d *Deferral) resumeExpiry() {
	s := fieldsInFiles(d.store)
	*s.held = false
	if d.expires && *s.timer == nil {
		*filesExpiring.of(d.store) = true // or the next deferral could come first, again and again
		go expireStored(d.store)
		return
	}
	resetFileAgeCheck(d.store, 0)
}

// writeLast hands the cache of the last block to the kernel. It needs the store's lock, and its result does not.
func writeLast(store *fileStore) (syncFile func() error) {
	err := flushWithoutSync(store)
	file, path := lastFile(store)
	return func() error { return cmp.Or(err, syncBlock(file, path)) }
}

// flushWithoutSync needs the store's lock. The server syncs a block at each flush while syncAlways is set, so that is
// off for a moment. Consumers read both flags without the lock, and sync their own files while either is set. So
// syncOnFlush is set first, and restored last.
func flushWithoutSync(store *fileStore) error {
	always, onFlush := filesSyncAlways.of(store), filesSyncOnFlush.of(store)
	wasOnFlush := onFlush.Swap(true)
	wasAlways := always.Swap(false)
	err := flushLastBlock(store)
	always.Store(wasAlways)
	onFlush.Store(wasOnFlush)
	return err
}

// lastFile needs the store's lock. The file is nil if the server has closed it.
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

// syncBlock opens the block again if the server has closed its file, or closes it meanwhile. A block that the server
// has deleted with its stream needs no sync.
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

// keepWriteErr returns the first error of a locked store.
func keepWriteErr(store *fileStore, err error) error {
	first := filesWriteErr.of(store)
	*first = cmp.Or(*first, err)
	if *first != nil {
		*filesChanges.of(store) = 0 // an index would list messages that the disk may lack
	}
	return *first
}

// betweenDeferrals waits for the end of a [Deferral], and keeps the next one from beginning.
func betweenDeferrals(store server.StreamStore) (done func()) {
	if store.Type() != server.FileStorage || !OpenAppender(store).SyncsEachWrite() {
		return func() {}
	}
	lock := filesSyncLock.of(pointerIn[fileStore](store))
	lock.Lock()
	return lock.Unlock
}
