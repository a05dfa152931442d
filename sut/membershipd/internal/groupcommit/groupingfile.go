package groupcommit

import (
	"errors"
	"os"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/internal/mark"
)

// This file maintains a stream's grouping file. Group commit lets a group of writes share one sync of the stream's last
// block (message file).
//
// A power failure can keep later pages of a group and lose earlier ones. The result, a bad record before intact
// records, looks the same as a damaged disk. The grouping file says how much of the last block is synced, so
// the next startup can truncate a torn group, which was never acknowledged, without hiding damage to older
// records.
//
// The file is synced before the first group, updated after each group, and removed after idleTimeout. Updates
// that move forwards are not synced, because that would double the cost of a group.

// A groupingFile is the open [mark.GroupCommitFile] of a stream.
type groupingFile struct {
	dir    string
	file   *os.File      // nil unless the file exists
	synced mark.Position // the block number and offset last written to the file
}

// set records the synced position, and creates the file if necessary. After an error, no group may begin.
func (f *groupingFile) set(synced mark.Position) (err error) {
	switch {
	case f.file == nil:
		err = f.create(synced)
	case synced != f.synced:
		movesBack := synced.Before(f.synced) // the old position would claim that unsynced bytes are on disk
		err = f.write(synced, movesBack)
	}
	if err != nil {
		f.remove() // its content is now unknown
	}
	return err
}

func (f *groupingFile) create(synced mark.Position) (err error) {
	if f.file, err = os.OpenFile(mark.GroupCommitFile(f.dir), os.O_WRONLY|os.O_CREATE, durable.FileMode); err != nil {
		return err
	}
	return errors.Join(f.write(synced, true), durable.SyncDir(f.dir))
}

// write overwrites the position in the file, and syncs the file if sync is set.
func (f *groupingFile) write(synced mark.Position, sync bool) error {
	f.synced = synced
	if _, err := f.file.WriteAt(synced.Bytes(), 0); err != nil || !sync {
		return err
	}
	return f.file.Sync()
}

func (f *groupingFile) exists() bool { return f.file != nil }

func (f *groupingFile) remove() {
	if f.exists() {
		_ = os.Remove(f.file.Name()) // on failure, the next startup removes it
	}
	f.close()
}

// close closes the file, and leaves it on disk for the next startup.
func (f *groupingFile) close() {
	_ = f.file.Close() // safe on nil; everything that must be durable is already synced
	f.file = nil
}
