package proc

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const (
	lockName = "lock"
	// dirTries is how often others may remove a directory before it is locked.
	dirTries = 10
	// orphanAge is the age from which an empty directory without a lock counts as abandoned.
	orphanAge = time.Hour
)

// Dir is a temporary directory that others leave alone as long as a process has its lock file open.
type Dir struct {
	Path string
	Lock *os.File
}

// MkdirTemp creates a directory, as [os.MkdirTemp] does.
func MkdirTemp(parent, prefix string) (*Dir, error) {
	for range dirTries {
		path, err := os.MkdirTemp(parent, prefix)
		if err != nil {
			return nil, fmt.Errorf("create directory: %w", err)
		}
		d, err := lockDir(path)
		if err != nil {
			return nil, errors.Join(err, os.RemoveAll(path))
		}
		if d != nil {
			return d, nil
		}
	}
	return nil, fmt.Errorf("create directory: others removed it %d times", dirTries)
}

// Abandoned takes over the directory of a process that has died. It returns nil if the process
// lives, or belongs to another user.
func Abandoned(path string) (*Dir, error) {
	entries, err := os.ReadDir(path)
	if info, statErr := os.Stat(path); len(entries) == 0 && err == nil && statErr == nil &&
		time.Since(info.ModTime()) < orphanAge {
		return nil, nil // its process is about to lock it
	}
	d, err := lockDir(path)
	if errors.Is(err, fs.ErrPermission) {
		return nil, nil
	}
	return d, err
}

// lockDir returns nil if another process has the lock, or has removed the directory.
func lockDir(path string) (*Dir, error) {
	name := filepath.Join(path, lockName)
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("lock directory: %w", err)
	}
	if ok, err := TryLock(f); !ok {
		return nil, errors.Join(err, f.Close())
	}
	mine, err1 := f.Stat()
	there, err2 := os.Stat(name)
	if err1 != nil || err2 != nil || !os.SameFile(mine, there) {
		return nil, f.Close()
	}
	return &Dir{Path: path, Lock: f}, nil
}

// Remove removes the directory. The lock goes last, so that [Abandoned] finds what an interrupted
// call leaves.
func (d *Dir) Remove() error {
	entries, err := os.ReadDir(d.Path)
	errs := []error{err}
	for _, e := range entries {
		if e.Name() != lockName {
			errs = append(errs, os.RemoveAll(filepath.Join(d.Path, e.Name())))
		}
	}
	err = errors.Join(errs...)
	locked := err == nil && os.RemoveAll(d.Path) != nil // Windows removes no open file
	if err = errors.Join(err, d.Lock.Close()); locked {
		err = errors.Join(err, os.RemoveAll(d.Path))
	}
	if err != nil {
		return fmt.Errorf("remove directory: %w", err)
	}
	return nil
}
