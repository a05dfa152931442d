// Package opening makes the embedded server open each stream with the same messages that it had before the restart.
//
// nats-server applies a stream's limits differently when it opens the store than while it runs. For example, it
// expires messages that have "Nats-TTL: never". The affected streams are therefore opened with their limits lifted,
// and get them back before any consumer or client sees the stream:
//
//	Prepare          before the server starts         removes the limits from the metadata on disk
//	RestoreMetadata  after it has read the metadata   restores the metadata on disk
//	FinishOpening    after it has read the messages   corrects the open store, and applies the limits to it
package opening

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// Each correction is a named workaround, which the operator can turn off. A workaround.Set holds those switches, and
// counts how often each correction changed something.

// Streams holds the streams that were on disk when the server started, keyed by ACCOUNT/NAME.
type Streams map[string]stream

// A stream is a stream's directory on disk. Its Config has the real limits, even while they are lifted.
type stream struct {
	store.Stream

	workarounds  *workaround.Set
	limitsLifted bool // the server opens the stream without its limits
}

// Prepare lists the streams in dataDir, and lifts the limits of the affected ones. Nothing else may use the store
// between Prepare and the server's start.
func Prepare(keys store.Keys, dataDir string, set *workaround.Set) (Streams, error) {
	found, err := keys.Streams(dataDir)
	if err != nil && !errors.Is(err, store.ErrNoStore) {
		return nil, fmt.Errorf("list the streams: %w", err)
	}
	all := Streams{}
	for _, s := range found {
		if !set.On(workaround.LiftLimitsOnOpen) {
			all[s.Target()] = stream{Stream: s, workarounds: set}
			continue
		}
		lifted, err := s.LiftLimits()
		set.CountIf(lifted, workaround.LiftLimitsOnOpen)
		if err != nil {
			return nil, fmt.Errorf("lift the limits of %s for the start: %w", s.Target(), err)
		}
		all[s.Target()] = stream{Stream: s, workarounds: set, limitsLifted: lifted}
	}
	return all, nil
}

// RestoreMetadata restores a stream's limits on disk. Call it when the server has read the stream's metadata.
func (all Streams) RestoreMetadata(account, name string) error {
	if s := all[account+"/"+name]; s.limitsLifted {
		return s.RestoreLimits()
	}
	return nil
}

// ConfigWithLimits returns c, the configuration with which the server opened a stream, with any lifted limits put back.
func (all Streams) ConfigWithLimits(account string, c server.StreamConfig) server.StreamConfig {
	if s := all[account+"/"+c.Name]; s.limitsLifted {
		c.MaxMsgs, c.MaxBytes, c.MaxAge = s.Config.MaxMsgs, s.Config.MaxBytes, s.Config.MaxAge
	}
	return c
}

// FinishOpening corrects the server's view of a stream's blocks, completes a roll-up that a crash interrupted, and
// applies the lifted limits. Call it when the server has read the stream's messages.
func (all Streams) FinishOpening(srv *server.Server, account, name string) error {
	s, known := all[account+"/"+name]
	if !known {
		return nil
	}
	opened, err := seam.FindOpened(srv, account, name)
	// step runs one correction, unless it is turned off or an earlier step has failed.
	step := func(id workaround.ID, do func(seam.OpenedStream) (bool, error)) {
		if err == nil && s.workarounds.On(id) {
			var acted bool
			acted, err = do(opened)
			s.workarounds.CountIf(acted, id)
		}
	}
	step(workaround.AdoptEmptiedBlocks, s.adoptBlocks)           // emptied blocks that the server's index omits
	step(workaround.BlockTimes, seam.OpenedStream.FixBlockTimes) // end times of blocks, for reads by time
	step(workaround.LiftLimitsOnOpen, s.finishRollup)
	if err == nil && s.limitsLifted {
		err = opened.SetLimits(s.Config.MaxMsgs, s.Config.MaxBytes, s.Config.MaxAge)
	}
	if err != nil {
		return fmt.Errorf("open the stream %s: %w", s.Target(), err)
	}
	return nil
}

// adoptBlocks adds to the open store the block files on disk that the server's index omits.
func (s stream) adoptBlocks(opened seam.OpenedStream) (bool, error) {
	numbers, err := s.BlockNumbers()
	if err != nil {
		return false, err
	}
	return opened.AdoptBlocks(numbers)
}

// finishRollup completes an interrupted roll-up in a single-replica stream, which has no Raft log to replay it from.
// The metadata file's modification time serves as the time of the last configuration update.
func (s stream) finishRollup(opened seam.OpenedStream) (bool, error) {
	if meta, err := os.Stat(filepath.Join(s.Dir, server.JetStreamMetaFile)); err == nil && s.Config.Replicas == 1 {
		return opened.FinishRollup(meta.ModTime())
	}
	return false, nil
}

// RewriteChanged writes each file in the JetStream directory that has changed since the given time onto itself, and
// syncs it. The daemon does that before it restarts a server that has failed. Unlike [durable.Rewrite], it preserves
// the modification times of the streams' metadata files, which [Streams.FinishOpening] uses as the time of the last
// configuration update.
func RewriteChanged(dir string, since time.Time) error {
	files := os.DirFS(dir)
	modTimes := map[string]time.Time{}
	names, _ := fs.Glob(files, "*/streams/*/"+server.JetStreamMetaFile) // the pattern is valid
	for _, name := range names {
		if info, err := fs.Stat(files, name); err == nil {
			modTimes[name] = info.ModTime()
		}
	}
	err := durable.Rewrite(dir, since)
	for name, at := range modTimes {
		err = errors.Join(err, os.Chtimes(filepath.Join(dir, name), at, at))
	}
	return err
}
