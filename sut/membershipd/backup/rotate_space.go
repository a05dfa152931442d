package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// This file keeps a directory of rotated backups from filling its disk, which usually also holds a node's store. A
// backup's size is not known in advance, and the store grows meanwhile, so the free space is watched while the backup
// is written. Below the prune level, old backups are deleted early. Below the stop level, the new backup is abandoned.

const (
	// spaceInterval is the time between two measurements. A backup writes far less in that time than the margin between
	// the stop level and the node's reserve.
	spaceInterval = 10 * time.Millisecond
	// maxHeadroom limits the space that early pruning frees for the store to grow into.
	maxHeadroom = 10 << 30
)

var errNoSpace = errors.New("the disk is nearly full")

// stopLevel is the free space that a backup must leave. It is above the node's reserve, and above the level that a node
// needs to count as having ample space.
func stopLevel(v space.Volume) int64 { return v.Reserve() * 3 / 2 }

// pruneLevel is the free space below which old backups are deleted, so that the store has room to grow.
func pruneLevel(v space.Volume) int64 { return stopLevel(v) + min(v.Size/10, maxHeadroom) }

// SaveRotated is like [Save], but writes into a directory of backups, at the path from [NewPath] or [NewPartialPath].
// If the disk gets nearly full, it deletes old backups and calls deleted with their names. It never deletes the newest
// complete backup, and fails if the disk has no room for another one.
func SaveRotated(ctx context.Context, c *control.Client, dir string, r Request,
	deleted func(name string)) (*File, error) {
	newPath := NewPath
	if !r.AllStreams {
		newPath = NewPartialPath
	}
	path := newPath(dir, time.Now(), len(r.Recipients) > 0)
	var f *File
	err := spaceGuard{path, space.Measure, deleted}.run(ctx, func(ctx context.Context) (err error) {
		f, err = Save(ctx, c, path, r, nil)
		return err
	})
	return f, err
}

// A spaceGuard watches the disk of a new backup.
type spaceGuard struct {
	path    string // of the new backup
	measure func(dir string) space.Volume
	deleted func(name string)
}

// run calls save, and cancels its context if the disk gets too full.
func (g spaceGuard) run(ctx context.Context, save func(context.Context) error) error {
	if err := g.makeRoom(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopped := make(chan error)
	go func() {
		var err error
		for err == nil && await.Sleep(ctx, spaceInterval) {
			err = g.makeRoom()
		}
		cancel()
		stopped <- err
	}()
	err := save(ctx)
	cancel()
	if reason := <-stopped; err != nil && reason != nil {
		return reason
	}
	return err
}

// makeRoom deletes old backups while free space is below the prune level. It returns an error if free space is still
// below the stop level then.
func (g spaceGuard) makeRoom() error {
	dir := filepath.Dir(g.path)
	v := g.measure(dir)
	if v.Free >= pruneLevel(v) { // also true for an unknown volume
		return nil
	}
	all, err := readSeries(dir)
	if err != nil {
		return err
	}
	var expendable []string
	for _, s := range all {
		expendable = append(expendable, s.olderThan(filepath.Base(g.path))...)
	}
	slices.Sort(expendable) // the leftovers of killed backups begin with a dot, and so come first
	for ; v.Free < pruneLevel(v) && len(expendable) > 0; expendable = expendable[1:] {
		if err := os.Remove(filepath.Join(dir, expendable[0])); err != nil {
			return fmt.Errorf("delete an old backup: %w", err)
		}
		g.deleted(expendable[0])
		v = g.measure(dir)
	}
	if v.Free < stopLevel(v) {
		return fmt.Errorf("%w: a backup must leave %d MiB free in %s, because a node's store may share that disk; "+
			"enlarge the disk, or mount another one there", errNoSpace, stopLevel(v)>>20, dir)
	}
	return nil
}
