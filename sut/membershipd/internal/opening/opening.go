// Package opening makes the embedded server open each stream with the messages that it had.
//
// nats-server applies limits by other rules when it opens a store than while it runs. So it opens the
// streams at risk without these limits, and gets them back before any consumer or client sees the stream.
package opening

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// Streams are those of one start, by ACCOUNT/NAME.
type Streams map[string]stream

type stream struct {
	store.Stream

	set    *workaround.Set
	lifted bool
}

// Prepare must be the last to use the store before the server starts.
func Prepare(keys store.Keys, dataDir string, set *workaround.Set) (Streams, error) {
	found, err := keys.Streams(dataDir)
	if err != nil && !errors.Is(err, store.ErrNoStore) {
		return nil, fmt.Errorf("list the streams: %w", err)
	}
	all := Streams{}
	for _, s := range found {
		if !set.On(workaround.OpenLimits) {
			all[s.Target()] = stream{Stream: s, set: set}
			continue
		}
		lifted, err := s.LiftLimits()
		set.CountIf(lifted, workaround.OpenLimits)
		if err != nil {
			return nil, fmt.Errorf("lift the limits of %s for the start: %w", s.Target(), err)
		}
		all[s.Target()] = stream{s, set, lifted}
	}
	return all, nil
}

// Begin must be called when the server has read the metadata of a stream.
func (all Streams) Begin(account, name string) error {
	if s := all[account+"/"+name]; s.lifted {
		return s.RestoreLimits()
	}
	return nil
}

// Limits adds the lifted limits to the settings with which the server has opened a stream.
func (all Streams) Limits(account string, c server.StreamConfig) server.StreamConfig {
	if s := all[account+"/"+c.Name]; s.lifted {
		c.MaxMsgs, c.MaxBytes, c.MaxAge = s.Config.MaxMsgs, s.Config.MaxBytes, s.Config.MaxAge
	}
	return c
}

// Finish must be called when the server has read the messages of a stream. It also completes a roll-up that
// a crash has interrupted, where no Raft log does.
func (all Streams) Finish(srv *server.Server, account, name string) error {
	s, known := all[account+"/"+name]
	if !known {
		return nil
	}
	opened, err := seam.FindOpened(srv, account, name)
	step := func(id workaround.ID, do func(seam.Opened) (bool, error)) {
		if err == nil && s.set.On(id) {
			var acted bool
			acted, err = do(opened)
			s.set.CountIf(acted, id)
		}
	}
	step(workaround.BlockForgotten, s.adoptBlocks)
	step(workaround.BlockTimes, seam.Opened.DateBlocks)
	step(workaround.OpenLimits, s.finishRollup)
	if err == nil && s.lifted {
		err = opened.SetLimits(s.Config.MaxMsgs, s.Config.MaxBytes, s.Config.MaxAge)
	}
	if err != nil {
		return fmt.Errorf("open the stream %s: %w", s.Target(), err)
	}
	return nil
}

func (s stream) adoptBlocks(opened seam.Opened) (bool, error) {
	numbers, err := s.BlockNumbers()
	if err != nil {
		return false, err
	}
	return opened.AdoptBlocks(numbers)
}

func (s stream) finishRollup(opened seam.Opened) (bool, error) {
	if meta, err := os.Stat(filepath.Join(s.Dir, server.JetStreamMetaFile)); err == nil && s.Config.Replicas == 1 {
		return opened.FinishRollup(meta.ModTime())
	}
	return false, nil
}

// Rewrite is [durable.Rewrite] for the directory of JetStream. The metadata of streams keep their times, which
// tell [Streams.Finish] of the last edit.
func Rewrite(dir string, since time.Time) error {
	files, edited := os.DirFS(dir), map[string]time.Time{}
	names, _ := fs.Glob(files, "*/streams/*/"+server.JetStreamMetaFile) // the pattern is valid
	for _, name := range names {
		if info, err := fs.Stat(files, name); err == nil {
			edited[name] = info.ModTime()
		}
	}
	err := durable.Rewrite(dir, since)
	for name, at := range edited {
		err = errors.Join(err, os.Chtimes(filepath.Join(dir, name), at, at))
	}
	return err
}
