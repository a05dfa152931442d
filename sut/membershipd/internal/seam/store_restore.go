package seam

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/durable"
)

// This file lets a node store a backup without syncing each message, and sync the stream's files together afterwards.
// It also gives access to the timer with which the server aborts an idle restore. Package calls uses both
// (restore_upload.go).

var (
	streamRestoring = find[stream, bool]("restoring")
	filesLogBacked  = find[fileStore, bool]("logBacked")
	stateWriting    = find[consumerFileStore, bool]("writing")
	activityQueue   = findQueue[int]()
)

const (
	// parallelSyncs is the number of files that SyncFiles syncs at a time. A file system can serve concurrent syncs
	// with one journal commit, which matters because each consumer has several small files.
	parallelSyncs = 16
	// stateWritePoll is the polling interval while a consumer writes its state file.
	stateWritePoll = time.Millisecond
)

// An Upload is a restore whose backup this node is receiving.
type Upload struct {
	srv       *server.Server
	queueName string
	activity  *ipQueue[int] // each item restarts the server's idle timer
}

// FindUpload returns the current Upload of a stream. The server creates it shortly after [RestoreBegins].
func FindUpload(srv *server.Server, account, stream string) (Upload, bool) {
	name := fmt.Sprintf("[ACC:%s] stream '%s' restore", account, stream)
	queue, ok := serverQueues.of(srv).Load(name)
	if !ok {
		return Upload{}, false
	}
	return Upload{srv: srv, queueName: name, activity: pointerIn[ipQueue[int]](queue)}, true
}

// Ended reports whether the restore has succeeded or failed.
func (u Upload) Ended() bool {
	queue, ok := serverQueues.of(u.srv).Load(u.queueName)
	return !ok || pointerIn[ipQueue[int]](queue) != u.activity
}

// KeepAlive restarts the five seconds after which the server aborts a restore as stalled.
func (u Upload) KeepAlive() {
	const receivedBytes = 0
	activityQueue.deliver(u.activity, receivedBytes)
}

// SuspendSyncs turns off the syncs of a stream's file store and of its consumers, until [SyncFiles]. It does so
// only while the server is filling the stream from a backup, during which the stream accepts no publishes, and reports
// whether it did.
func (m Machine) SuspendSyncs() bool {
	blocks := m.Blocks()
	streamLock.of(m.stream).RLock()
	defer streamLock.of(m.stream).RUnlock()
	if blocks == nil || !*streamRestoring.of(m.stream) {
		return false
	}
	filesLock.of(blocks.store).Lock()
	defer filesLock.of(blocks.store).Unlock()
	filesSyncAlways.of(blocks.store).Store(false)
	filesSyncOnFlush.of(blocks.store).Store(false)
	return true
}

// SyncsSuspended reports whether [Machine.SuspendSyncs] keeps the store from syncing as it is configured to.
func (b *Blocks) SyncsSuspended() bool {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	return b.syncsSuspended()
}

// syncsSuspended relies on the server always setting one of the two flags in a store that is configured with
// SyncAlways. The caller must hold the store's lock.
func (b *Blocks) syncsSuspended() bool {
	return filesConfig.of(b.store).SyncAlways &&
		!filesSyncAlways.of(b.store).Load() && !filesSyncOnFlush.of(b.store).Load()
}

// SyncFiles undoes [Machine.SuspendSyncs], and then syncs all files and directories of the stream and its consumers.
// In this order, each write is synced either by SyncFiles or by the server. It does nothing for a memory store.
//
// After an error, the store accepts no more writes and SyncFiles keeps failing, because a repeated fsync can succeed
// although the kernel has dropped the data.
func SyncFiles(store server.StreamStore) error {
	b := blocksOf(store)
	if b == nil {
		return nil
	}
	lock := filesLock.of(b.store)
	lock.Lock()
	if b.syncsSuspended() { // as in the server's fileStore.resetDurabilitySettingsLocked
		logBacked := *filesLogBacked.of(b.store)
		filesSyncOnFlush.of(b.store).Store(logBacked)
		filesSyncAlways.of(b.store).Store(!logBacked)
	}
	err := flushLastBlock(b.store)
	dir := filesConfig.of(b.store).StoreDir
	lock.Unlock()

	if err == nil {
		for _, c := range slices.Collect(store.Consumers()) {
			awaitStateWrite(pointerIn[consumerFileStore](c))
		}
		err = syncStreamDir(dir)
	}
	lock.Lock()
	defer lock.Unlock()
	return recordWriteErr(b.store, err)
}

// awaitStateWrite waits until a consumer is not writing its state file. A write that began while syncs were suspended
// could otherwise replace the file after SyncFiles has synced it.
func awaitStateWrite(c *consumerFileStore) {
	await.Until(context.Background(), stateWritePoll, func() bool {
		stateLock.of(c).Lock()
		defer stateLock.of(c).Unlock()
		return !*stateWriting.of(c)
	})
}

// syncStreamDir syncs everything in a stream's directory, and the two directories above it, which the first stream of
// an account creates.
//
// The server keeps working in the directory, so a file may disappear, and then needs no sync. A file may also be
// replaced, for example by its compressed version. The server syncs the new file but not the rename, so the
// directories are synced after the files.
func syncStreamDir(streamDir string) error {
	streamsDir := filepath.Dir(streamDir)
	dirs := []string{filepath.Dir(streamsDir), streamsDir}
	var files []string
	err := filepath.WalkDir(streamDir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return unlessGone(err)
		case entry.IsDir():
			dirs = append(dirs, path)
		default:
			files = append(files, path)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := syncEach(files, func(path string) error { return syncBlock(nil, path) }); err != nil {
		return err
	}
	return syncEach(dirs, durable.SyncDir)
}

func syncEach(paths []string, sync func(path string) error) error {
	var syncs errgroup.Group
	syncs.SetLimit(parallelSyncs)
	for _, path := range paths {
		syncs.Go(func() error { return unlessGone(sync(path)) })
	}
	return syncs.Wait()
}

// unlessGone returns err, or nil if err says that a file does not exist.
func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// LiftMaxAge makes the restore that has just begun create its stream without max_age, and returns the stream's real
// max_age. Only a hook for [RestoreBegins] may call it.
//
// The restore already has a pointer to the assignment's configuration, but reads it only at the first chunk. So the
// assignment gets a copy, and the original is changed.
func (a Assignment) LiftMaxAge() time.Duration {
	config := saConfig.of(a.sa)
	forRestore := *config
	*config = new(*forRestore)
	forRestore.MaxAge = 0
	return (*config).MaxAge
}

// SetMaxAge changes max_age on this replica only, and removes the messages that have expired.
func (m Machine) SetMaxAge(age time.Duration) error {
	streamLock.of(m.stream).Lock()
	streamConfigLock.of(m.stream).Lock()
	streamConfig.of(m.stream).MaxAge = age
	streamConfigLock.of(m.stream).Unlock()
	streamLock.of(m.stream).Unlock()
	return m.Store().UpdateConfig(new(m.Config()))
}
