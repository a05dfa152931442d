package repair

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// This file prepares the store's files before the server opens them. It corrects what a crash or a power failure can
// leave behind and nats-server would mishandle: unsynced writes, an outdated TTL index, torn consumer state, and
// compressed blocks that the server is about to modify.
//
// A block is one message file of a stream or Raft log; store.Stream stands for the directory of either. Most steps are
// workarounds for nats-server bugs, which the operator can turn off. "The audit" is the verification of the whole store
// that also runs before the server starts (audit.go).

const (
	// maxSyncFailureDelay is the longest time that is assumed to pass between a write and the failure of its sync.
	maxSyncFailureDelay = time.Minute
	ttlIndexFile        = "msgs/thw.db" // the server's index of per-message TTLs, relative to the stream's directory
)

// afterCrash makes the previous server's last writes durable, and corrects the files that a crash can leave
// inconsistent. It is called after a clean stop too, and then skips the steps that only a crash requires.
//
// A server that is killed between a write and its sync leaves the record in the page cache only. The next server would
// read the record from there and acknowledge it without a sync, so a power failure could still lose it.
func (g *Guard) afterCrash(workarounds *workaround.Set) error {
	logs, streams, err := g.listStore() // on an error, go on with what could be listed
	var unsynced []store.Stream
	if workarounds.On(workaround.SyncAfterCrash) {
		unsynced = slices.Concat(logs, streams)
	}
	if _, err := os.Stat(filepath.Join(g.cfg.DataDir, cleanStopFile)); err != nil { // no clean stop: a crash
		workarounds.CountIf(len(unsynced) > 0, workaround.SyncAfterCrash)
		g.rewriteLastBlocks(unsynced)
		g.dropTTLIndexes(workarounds, streams)
	}
	for _, s := range unsynced {
		if err := s.SyncEnd(); err != nil { // the audit and the server report a failing disk
			g.log.Warn("cannot sync the last block", "dir", s.Dir, "error", err)
		}
	}
	return errors.Join(err, g.fixConsumerChecksums(workarounds, streams), g.recoverGroupCommits(streams))
}

// recoverGroupCommits cuts off the unacknowledged remainder of an interrupted group commit (several messages with one
// fsync) in each stream. It runs even if group commit is disabled now, because it may have been enabled before the
// restart.
func (g *Guard) recoverGroupCommits(streams []store.Stream) error {
	for _, s := range streams {
		cut, err := s.RecoverGroup()
		if err != nil {
			return err
		}
		batchCut, err := s.RecoverBatch() // an atomic batch shares one fsync too
		if err != nil {
			return err
		}
		if cut += batchCut; cut > 0 {
			g.log.Warn("truncated the unacknowledged remainder of an interrupted write", "stream", s.Target(), "bytes", cut)
		}
	}
	return nil
}

// fixConsumerChecksums corrects consumer metadata checksums that an interrupted update left wrong. It is needed after
// a clean stop too, because an older server keeps running with a wrong checksum.
func (g *Guard) fixConsumerChecksums(workarounds *workaround.Set, streams []store.Stream) error {
	if !workarounds.On(workaround.FixMetaChecksum) {
		return nil
	}
	for _, s := range streams {
		names, err := s.ConfirmConsumers() // returns the consumers that it corrected
		if err != nil {
			return fmt.Errorf("correct the checksum of a consumer of %s: %w", s.Target(), err)
		}
		for _, name := range names {
			workarounds.Count(workaround.FixMetaChecksum)
			g.log.Warn("the checksum of a consumer's metadata was corrected", "stream", s.Target(), "consumer", name)
		}
	}
	return nil
}

// rewriteLastBlocks rewrites the last block of each stream that was written to shortly before the crash. The server
// may have died before it could report a failed sync. The kernel treats the pages of a failed sync as clean, so only
// writing them again gets them to disk.
func (g *Guard) rewriteLastBlocks(all []store.Stream) {
	var lastBlocks []string
	var lastWriteAt time.Time
	for _, s := range all {
		numbers, _ := s.BlockNumbers() // the audit reports this error
		if len(numbers) == 0 {
			continue
		}
		path := s.Block(slices.Max(numbers)).Path
		if info, err := os.Stat(path); err == nil && info.ModTime().After(lastWriteAt) {
			lastWriteAt = info.ModTime()
		}
		lastBlocks = append(lastBlocks, path)
	}
	// The last write of all approximates the time of the crash. Rewrite skips files older than the given time.
	for _, path := range lastBlocks {
		if err := durable.Rewrite(path, lastWriteAt.Add(-maxSyncFailureDelay)); err != nil {
			g.log.Warn("cannot rewrite the last block", "path", path, "error", err)
		}
	}
}

// dropTTLIndexes deletes each stream's TTL index, so that the server rebuilds it from the messages. After a crash, the
// index on disk may lack an expired message whose removal was not saved. That message would never expire.
func (g *Guard) dropTTLIndexes(workarounds *workaround.Set, streams []store.Stream) {
	if !workarounds.On(workaround.RebuildTTLIndex) {
		return
	}
	for _, s := range streams {
		err := os.Remove(filepath.Join(s.Dir, ttlIndexFile))
		workarounds.CountIf(err == nil, workaround.RebuildTTLIndex)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			g.log.Warn("cannot drop the list of TTLs", "stream", s.Target(), "error", err)
		}
	}
}

// listStore returns the Raft logs and streams in the store. On an error, it still returns what it could list. A store
// that does not exist yet is empty.
func (g *Guard) listStore() (logs, streams []store.Stream, err error) {
	if logs, err = g.logs(); errors.Is(err, store.ErrNoStore) {
		return nil, nil, nil
	}
	streams, errStreams := g.streams()
	if err = errors.Join(err, errStreams); err != nil {
		err = fmt.Errorf("list the store: %w", err)
	}
	return logs, streams, err
}

// resetTornConsumers removes consumer state files that a power failure has torn, if s has persist_mode async. The
// server does not sync consumer state in such a stream, and cannot start a consumer from a torn file.
func (g *Guard) resetTornConsumers(workarounds *workaround.Set, s store.Stream) error {
	async := s.Config.PersistMode == "async" || errors.Is(s.Err, store.ErrMeta) // torn metadata hides the mode
	if !async || !workarounds.On(workaround.AsyncMetadata) {
		return nil
	}
	consumers, err := s.Consumers()
	for _, c := range consumers {
		if errors.Is(c.Err, store.ErrConsumer) {
			workarounds.Count(workaround.AsyncMetadata)
			g.log.Error("a consumer has lost its state, and begins again by its deliver policy", "stream", s.Target(),
				"consumer", c.Name, "error", c.Err)
			err = errors.Join(err, s.ResetConsumer(c.Name))
		}
	}
	return err
}

// ProtectCompressed decompresses the blocks that the server would destroy during recovery if they were compressed, and
// removes false tombstones, which are deletion records that the server wrote for live messages. Call it after all other
// changes to the store.
func (g *Guard) ProtectCompressed(ctx context.Context) error {
	logs, streams, err := g.listStore()
	if err != nil {
		return err
	}
	logsOf := byOwner(logs)
	for _, s := range streams {
		// This may delete index.db, without which the server applies tombstones. So it must precede the search for
		// false ones, which skips a stream whose index is current.
		if err := decompressEnd(ctx, s, logsOf[s.Target()]); err != nil {
			return err
		}
		changed, err := g.dropFalseTombstones(ctx, s)
		if changed { // another block may be the last one now
			err = decompressEnd(ctx, s, logsOf[s.Target()])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// decompressEnd decompresses the blocks of s that the server will modify during recovery: the last block, to which it
// appends, and the block at which it truncates the stream before it replays one of the Raft logs.
func decompressEnd(ctx context.Context, s store.Stream, logs []store.Stream) error {
	workarounds := workaround.FromContext(ctx)
	if !workarounds.On(workaround.CompressedBlock) {
		return nil
	}
	s, replaced := watchBlocks(s)
	err := s.PrepareAppend(ctx)
	for _, l := range logs {
		if seq := replaysAfter(ctx, l); seq > 0 {
			err = errors.Join(err, s.PrepareTruncate(ctx, seq))
		}
	}
	workarounds.CountIf(replaced(), workaround.CompressedBlock)
	if err != nil {
		return fmt.Errorf("decompress the end of %s: %w", s.Target(), err)
	}
	return nil
}

// watchBlocks returns a copy of s that records which block files are opened through it. The replaced function reports
// whether any of those files has since been replaced or resized.
func watchBlocks(s store.Stream) (_ store.Stream, replaced func() bool) {
	atFirstOpen := map[string]fs.FileInfo{} // by path
	open := s.Open
	s.Open = func(path string) (*os.File, error) {
		if info, err := os.Stat(path); err == nil && atFirstOpen[path] == nil {
			atFirstOpen[path] = info
		}
		return open(path)
	}
	return s, func() bool {
		for path, before := range atFirstOpen {
			if now, err := os.Stat(path); err == nil && (!os.SameFile(before, now) || now.Size() != before.Size()) {
				return true
			}
		}
		return false
	}
}

// replaysAfter returns the stream sequence after which the server will replay a Raft log, which is the last sequence
// in the log's snapshot. It returns 0 if no entries follow the snapshot, or if the log cannot be read.
func replaysAfter(ctx context.Context, log store.Stream) uint64 {
	snap, err := log.Snapshot()
	state, errState := streamState(snap)
	end, errEnd := log.End(ctx)
	if errors.Join(err, errState, errEnd) != nil || end.Index == snap.Index { // the server reports errors
		return 0
	}
	return state.LastSeq
}
