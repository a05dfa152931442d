// Package atomicfile replaces files so that a reader, or a restart after a crash, finds either the old content or
// the new content and never a part of one.
package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
)

// Replace calls write with a temporary file of mode 0600, syncs that file and renames it to path. If a step fails,
// path is left as it was. The replacement survives a power failure only after [SyncDir] on path's directory.
func Replace(path string, write func(*os.File) error) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name()) //nolint:errcheck // the name no longer exists after the rename
	if err := write(tmp); err != nil {
		return errors.Join(err, tmp.Close())
	}
	if err := errors.Join(tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}

// WriteFile is [Replace] with fixed content.
func WriteFile(path string, content []byte) error {
	return Replace(path, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

// SyncDir makes the creations, renames and removals in a directory survive a power failure.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
