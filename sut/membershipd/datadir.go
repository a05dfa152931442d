package membershipd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// Entries of the data directory.
const (
	storeFolder  = "jetstream" // nats-server's files
	identityFile = "node.json" // the directory's owner
	lockFile     = "lock"      // locked while a daemon uses the directory
)

// dataDirOwner identifies the node that a data directory belongs to. nats-server derives its Raft peer ID from the
// server name. Under another name, the store would join as a new peer, and the old peer would count as down forever.
type dataDirOwner struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
}

func readOwner(dir string) (o dataDirOwner, err error) {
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

// lockDataDir takes the exclusive lock on a data directory. It fails at once if another daemon holds the lock.
func lockDataDir(dir string) (release func() error, err error) {
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, durable.FileMode)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	if ok, err := proc.TryLock(lock); !ok {
		_ = lock.Close()
		if err != nil {
			return nil, fmt.Errorf("lock the data directory: %w", err)
		}
		return nil, fmt.Errorf("lock the data directory: another daemon runs on %s", dir)
	}
	return func() error { return releaseLock(lock) }, nil
}

// storeIsNew reports whether the embedded server has never started on this data directory, judging by the absence of
// the meta group's Raft log.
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

// storeDir returns the path of the JetStream store in a data directory. If that is a symlink, it returns the target,
// even if the target does not exist.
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
		if wd, err = filepath.EvalSymlinks(wd); err != nil { // so that ".." refers to the physical parent
			return "", err
		}
		path = filepath.Join(wd, path)
	}
	return filepath.EvalSymlinks(filepath.Clean(path))
}

// pathMissing reports whether nothing exists at path. A dangling symlink exists.
func pathMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
