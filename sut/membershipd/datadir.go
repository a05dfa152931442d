package membershipd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/flock"
	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	storeFolder  = "jetstream" // in the data directory: the files of nats-server
	identityFile = "node.json" // in the data directory: its owner
	lockFile     = "lock"      // in the data directory: locked while a daemon uses it
)

// owner identifies the node of a data directory. The server's name identifies its Raft peer. Under
// another name the store would join as a new member, and the old member would count against the
// quorum for ever.
type owner struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
}

func readOwner(dir string) (o owner, err error) {
	path := filepath.Join(dir, identityFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return o, fmt.Errorf("read the owner of the data directory: %w", err)
	}
	if err := json.Unmarshal(b, &o); err != nil {
		return o, fmt.Errorf("read the owner of the data directory: %s: %w", path, err)
	}
	return o, nil
}

func lockDataDir(dir string) (release func() error, err error) {
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, durable.FileMode)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if ok, err := flock.Try(lock); !ok {
		_ = lock.Close()
		if err != nil {
			return nil, fmt.Errorf("lock the data directory: %w", err)
		}
		return nil, fmt.Errorf("lock the data directory: another daemon runs on %s", dir)
	}
	return func() error { return releaseLock(lock) }, nil
}

// storeIsNew reports whether the embedded server never started on this data directory.
func storeIsNew(dataDir string) (bool, error) {
	_, err := os.Stat(filepath.Join(dataDir, storeFolder, streams.AccountSystem, "_js_", streams.MetaGroup))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("look for an earlier store: %w", err)
	}
	return false, nil
}

// storeDir returns the store of a data directory. It follows a symlink even if its target is
// missing.
func storeDir(dataDir string) string {
	path := filepath.Join(dataDir, storeFolder)
	target, err := os.Readlink(path)
	switch {
	case err != nil:
		return path
	case filepath.IsAbs(target):
		return filepath.Clean(target)
	}
	if resolved, err := realPath(dataDir); err == nil { // the target may begin with ".."
		dataDir = resolved
	}
	return filepath.Join(dataDir, target)
}

// realPath returns an absolute path without symlinks.
func realPath(path string) (string, error) {
	if !filepath.IsAbs(path) {
		wd, err := os.Getwd()
		if err != nil {
			return "", err
		}
		if wd, err = filepath.EvalSymlinks(wd); err != nil { // ".." is the parent of the real one
			return "", err
		}
		path = filepath.Join(wd, path)
	}
	return filepath.EvalSymlinks(filepath.Clean(path))
}

func missing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
