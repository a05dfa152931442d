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

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

const (
	syncFailsWithin = time.Minute // after its write
	expiriesFile    = "msgs/thw.db"
)

// afterCrash makes the last writes of a killed server durable. It may have died between a write and its
// sync. The next one reads that record from the page cache, and acknowledges it without a sync.
func (g *Guard) afterCrash(set *workaround.Set) error {
	logs, streams, err := g.listStore()
	var unsynced []store.Stream
	if set.On(workaround.KillUnsynced) {
		unsynced = slices.Concat(logs, streams)
	}
	if _, err := os.Stat(filepath.Join(g.cfg.DataDir, cleanStopFile)); err != nil {
		set.CountIf(len(unsynced) > 0, workaround.KillUnsynced)
		g.rewriteEnds(unsynced)
		g.dropExpiries(set, streams)
	}
	for _, s := range unsynced {
		if err := s.SyncEnd(); err != nil { // the audit and the server report a failing disk
			g.log.Warn("cannot sync the last block", "dir", s.Dir, "error", err)
		}
	}
	return errors.Join(err, g.confirmConsumers(set, streams), g.recoverGroups(streams))
}

// recoverGroups asks for no switch: group commit may have been on before this start.
func (g *Guard) recoverGroups(streams []store.Stream) error {
	for _, s := range streams {
		cut, err := s.RecoverGroup()
		if err != nil {
			return err
		}
		if cut > 0 {
			g.log.Warn("the unacknowledged rest of an interrupted write was cut off", "stream", s.Target(), "bytes", cut)
		}
	}
	return nil
}

// confirmConsumers also follows a clean stop: an older server runs on with a wrong checksum.
func (g *Guard) confirmConsumers(set *workaround.Set, streams []store.Stream) error {
	if !set.On(workaround.UpdateCrash) {
		return nil
	}
	for _, s := range streams {
		names, err := s.ConfirmConsumers()
		if err != nil {
			return fmt.Errorf("correct the checksum of a consumer of %s: %w", s.Target(), err)
		}
		for _, name := range names {
			set.Count(workaround.UpdateCrash)
			g.log.Warn("the checksum of a consumer's metadata was corrected", "stream", s.Target(), "consumer", name)
		}
	}
	return nil
}

// rewriteEnds writes again the last blocks that the server was appending to. It may have died before it could
// report a failed sync, and no later sync writes those pages.
func (g *Guard) rewriteEnds(all []store.Stream) {
	var ends []string
	var latest time.Time
	for _, s := range all {
		numbers, _ := s.BlockNumbers() // the audit reports it
		if len(numbers) == 0 {
			continue
		}
		end := s.Block(slices.Max(numbers)).Path
		if info, err := os.Stat(end); err == nil && info.ModTime().After(latest) {
			latest = info.ModTime()
		}
		ends = append(ends, end)
	}
	for _, end := range ends {
		if err := durable.Rewrite(end, latest.Add(-syncFailsWithin)); err != nil {
			g.log.Warn("cannot write the last block again", "path", end, "error", err)
		}
	}
}

// dropExpiries makes the server read the TTLs from the messages again. Its list of them may have outlasted the
// removal of an expired message, which would then stay for ever.
func (g *Guard) dropExpiries(set *workaround.Set, streams []store.Stream) {
	if !set.On(workaround.TTLForgotten) {
		return
	}
	for _, s := range streams {
		err := os.Remove(filepath.Join(s.Dir, expiriesFile))
		set.CountIf(err == nil, workaround.TTLForgotten)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			g.log.Warn("cannot drop the list of TTLs", "stream", s.Target(), "error", err)
		}
	}
}

// listStore returns what it could list, also with an error. A new store is empty.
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

// resetTornConsumers removes the states that a power failure has torn in a stream with persist_mode
// async. The server does not sync them there, and cannot start a consumer with such a state.
func (g *Guard) resetTornConsumers(set *workaround.Set, s store.Stream) error {
	async := s.Config.PersistMode == "async" || errors.Is(s.Err, store.ErrMeta) // its metadata can be torn too
	if !async || !set.On(workaround.AsyncMetadata) {
		return nil
	}
	consumers, err := s.Consumers()
	for _, c := range consumers {
		if errors.Is(c.Err, store.ErrConsumer) {
			set.Count(workaround.AsyncMetadata)
			g.log.Error("a consumer has lost its state, and begins again by its deliver policy", "stream", s.Target(),
				"consumer", c.Name, "error", c.Err)
			err = errors.Join(err, s.ResetConsumer(c.Name))
		}
	}
	return err
}

// ProtectCompressed keeps the server from destroying compressed blocks when it recovers, and from applying false
// tombstones. Call it after all other changes to the store.
func (g *Guard) ProtectCompressed(ctx context.Context) error {
	logs, streams, err := g.listStore()
	if err != nil {
		return err
	}
	logsOf := byOwner(logs)
	for _, s := range streams {
		if err := decompressEnd(ctx, s, logsOf[s.Target()]); err != nil { // that may drop the index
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

func decompressEnd(ctx context.Context, s store.Stream, logs []store.Stream) error {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.CompressedBlock) {
		return nil
	}
	s, replaced := watchBlocks(s)
	err := s.PrepareAppend(ctx)
	for _, l := range logs {
		if seq := replaysAfter(ctx, l); seq > 0 {
			err = errors.Join(err, s.PrepareTruncate(ctx, seq))
		}
	}
	set.CountIf(replaced(), workaround.CompressedBlock)
	if err != nil {
		return fmt.Errorf("decompress the end of %s: %w", s.Target(), err)
	}
	return nil
}

// watchBlocks returns a stream that notes the blocks which it reads. replaced reports whether one is a new file now.
func watchBlocks(s store.Stream) (_ store.Stream, replaced func() bool) {
	read, open := map[string]fs.FileInfo{}, s.Open
	s.Open = func(path string) (*os.File, error) {
		if info, err := os.Stat(path); err == nil && read[path] == nil {
			read[path] = info
		}
		return open(path)
	}
	return s, func() bool {
		for path, then := range read {
			if now, err := os.Stat(path); err == nil && (!os.SameFile(then, now) || now.Size() != then.Size()) {
				return true
			}
		}
		return false
	}
}

// replaysAfter returns the last sequence of a Raft log's snapshot if entries follow it, and else 0.
func replaysAfter(ctx context.Context, log store.Stream) uint64 {
	snap, err := log.Snapshot()
	state, errState := streamState(snap)
	end, errEnd := log.End(ctx)
	if errors.Join(err, errState, errEnd) != nil || end.Index == snap.Index { // the server reports errors
		return 0
	}
	return state.LastSeq
}
