// Package durable writes files atomically: after a crash, a write has either taken effect in full or not at all.
package durable

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/sut/internal/atomicfile"
)

// Modes of everything below the data directory.
const (
	FileMode = 0o600
	DirMode  = 0o700
)

// Create writes a file that does not exist yet, and the directories above it. It never replaces
// one.
func Create(path string, content []byte) error {
	if err := MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) //nolint:errcheck // gone after the link below, or not wanted
	_, err = tmp.Write(content)
	err = errors.Join(err, tmp.Chmod(FileMode), tmp.Sync(), tmp.Close())
	if err != nil {
		return err
	}
	if err := os.Link(tmp.Name(), path); err != nil { // unlike a rename, this never replaces
		return err
	}
	return errors.Join(os.Remove(tmp.Name()), SyncDir(filepath.Dir(path))) // no second name of a secret comes back
}

// Replace writes a file in the place of the one that may be there.
func Replace(path string, content []byte) error {
	if err := atomicfile.WriteFile(path, content); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// ReplaceShared is like [Replace], but for a report in an output folder. Other users may read the file, as far as the
// umask allows. A failure to sync the directory is ignored, because Windows and some shared folders cannot sync one.
func ReplaceShared(path string, content []byte) error {
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	_ = SyncDir(filepath.Dir(path))
	return nil
}

// MkdirAll creates a directory and those above it, and syncs the entry of each. It does so for a last one
// that exists, too: the process that created it may have died before the sync.
func MkdirAll(path string) error {
	path = filepath.Clean(path)
	parent := filepath.Dir(path)
	_, missing := os.Stat(path)
	if missing != nil && parent != path {
		if err := MkdirAll(parent); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(path, DirMode); err != nil {
		return err
	}
	if err := SyncDir(parent); missing != nil { // else the parent may be read-only, or closed to this user
		return err
	}
	return nil
}

// SyncDir makes what was created, renamed or removed in a directory survive a crash.
func SyncDir(path string) error { return atomicfile.SyncDir(path) }

// Rewrite writes each file below dir onto itself and syncs it, if it has changed since a time. A crash
// in between changes nothing. A dir that does not exist has no files.
func Rewrite(dir string, since time.Time) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if path == dir && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err != nil || info.ModTime().Before(since) {
			return err
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.NewOffsetWriter(f, 0), io.NewSectionReader(f, 0, info.Size()))
		return errors.Join(err, f.Sync(), f.Close())
	})
}
