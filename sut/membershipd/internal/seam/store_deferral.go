package seam

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// TombstoneSize is that of a record without a subject or a body, in bytes.
	TombstoneSize = 30
	// compactMinimum is the size above which a removal may rewrite a block.
	compactMinimum = 2 << 20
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
type Deferral struct {
	store   *fileStore
	expires bool // the store had a timer for that

	syncing sync.Mutex // comes before the store's lock, and guards the rest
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
	always, onFlush := filesSyncAlways.of(store), filesSyncOnFlush.of(store)
	wasOnFlush := onFlush.Swap(true) // consumers sync their files while either is set
	wasAlways := always.Swap(false)
	err := flushLastBlock(store)
	always.Store(wasAlways)
	onFlush.Store(wasOnFlush)
	file, path := lastFile(store)
	return func() error { return cmp.Or(err, syncBlock(file, path)) }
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

// syncBlock also takes a file that the server has closed, or has deleted with its stream.
func syncBlock(file *os.File, path string) error {
	if err := file.Sync(); file != nil && !errors.Is(err, fs.ErrClosed) {
		return err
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

// A Change is what one publish or ack is about to do to a store.
type Change struct {
	Stores  bool   // a message
	Appends uint64 // bytes, at most
	Removes []Removal
}

// A Removal is that of one message.
type Removal struct {
	Seq, Size uint64
	Oldest    bool // no message of the stream is left before it
}

// RecordSize returns the bytes of a message in a block.
func RecordSize(subject string, header, body []byte) uint64 {
	const headerLength = 4
	size := TombstoneSize + len(subject) + len(body)
	if len(header) > 0 {
		size += headerLength + len(header)
	}
	return uint64(size) //nolint:gosec // lengths
}

// OnlyAppends reports whether a change leaves the other files alone: it begins no block, and neither empties nor
// compacts one. The server does those at once, so they could outlast the deferred writes that are their reason.
func (a *Appender) OnlyAppends(c Change) bool {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	if !a.writable() {
		return false
	}
	blocks := *filesBlocks.of(a.store)
	last := blocks[len(blocks)-1]
	if blockFileSize.under(blockLock, last)+c.Appends > filesConfig.of(a.store).BlockSize {
		return false
	}
	for _, r := range c.Removes {
		i, _ := slices.BinarySearchFunc(blocks, r.Seq, func(b *msgBlock, seq uint64) int {
			return cmp.Compare(atomic.LoadUint64(blockLast.of(b)), seq)
		})
		if i == len(blocks) || !c.spares(blocks[i], blocks[i] == last) {
			return false
		}
	}
	return true
}

// spares reports whether the file of a block outlasts the change.
func (c Change) spares(b *msgBlock, last bool) bool {
	blockLock.of(b).RLock()
	defer blockLock.of(b).RUnlock()
	msgs, bytes, leavesGap := *blockMsgs.of(b), *blockBytes.of(b), false
	if last && c.Stores {
		msgs++
	}
	for _, r := range c.Removes {
		if first := atomic.LoadUint64(blockFirst.of(b)); first <= r.Seq && r.Seq <= atomic.LoadUint64(blockLast.of(b)) {
			msgs, bytes = msgs-min(msgs, 1), bytes-min(bytes, r.Size)
			leavesGap = leavesGap || !r.Oldest && r.Seq != first
		}
	}
	size := *blockFileSize.of(b)
	sparse := size > compactMinimum && 2*bytes < min(size, cmp.Or(*blockCompacted.of(b), size))
	compacts := sparse && leavesGap && !last
	return msgs > 0 && !compacts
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
