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
	if err := create(root, name, false); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("append to %s: %w", name, err)
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// create makes a file or a directory that is missing, and syncs its name.
func create(root *os.Root, name string, isDir bool) error {
	if _, err := root.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(name)
	err := create(root, parent, true)
	if err != nil {
		return err
	}
	shared := fs.FileMode(0o666)
	if isDir {
		shared, err = 0o777, root.Mkdir(name, 0o700)
	} else {
		err = root.WriteFile(name, nil, 0o600)
	}
	if err == nil && os.Geteuid() == 0 { // the agent may not give files away, and the daemon is another user
		err = root.Chmod(name, shared)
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
