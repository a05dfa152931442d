package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// appendTo adds data to a file and syncs it. It creates the file and its directories if they are
// missing.
func appendTo(root *os.Root, name string, data []byte) error {
	if len(data) > MaxChunk {
		return fmt.Errorf("append to %s: %w: %d bytes to write", name, ErrBadEdit, len(data))
	}
	if err := createIfMissing(root, name, false); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("append to %s: %w", name, err)
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// createIfMissing creates a file or directory and any missing parents. It syncs the parent directory of each new
// entry, so that the entry survives a power failure.
func createIfMissing(root *os.Root, name string, isDir bool) error {
	if _, err := root.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(name)
	err := createIfMissing(root, parent, true)
	if err != nil {
		return err
	}
	sharedMode := fs.FileMode(0o666)
	if isDir {
		sharedMode = 0o777
		err = root.Mkdir(name, 0o700)
	} else {
		err = root.WriteFile(name, nil, 0o600)
	}
	// The daemon runs as another user, and the fault agent may not chown, so make the entry writable for everyone.
	if err == nil && os.Geteuid() == 0 {
		err = root.Chmod(name, sharedMode)
	}
	if err != nil {
		return err
	}
	dir, err := root.Open(parent)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
