package membershipd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
)

// A recovery never moves the data directory, which may be a mount point or the target of a symlink.
// It exchanges the store inside of it:
//
//	1  jetstream                      -> jetstream.recovering/previous/jetstream
//	2  jetstream.recovering/jetstream -> jetstream
//	3  jetstream.recovering/previous  -> before-recovery-TIME
//
// Until step 1 the node has its old store. After a crash behind step 1, the next "serve" or
// "recover" does the other steps.
const (
	damagedFolder  = "damaged"  // in the data directory: what package repair replaced
	previousFolder = "previous" // in the staging directory
)

// stagingDir returns the data directory that a recovery works in.
func stagingDir(dataDir string) string { return storeDir(dataDir) + ".recovering" }

// exchanging reports whether the staging directory may hold the node's previous store.
func exchanging(dataDir string) bool {
	return !pathMissing(filepath.Join(stagingDir(dataDir), previousFolder, storeFolder))
}

// finishExchange does steps 2 and 3 if step 1 was done, and returns where the previous store is.
// The data directory must be locked.
func finishExchange(dataDir string) (kept string, err error) {
	if !exchanging(dataDir) {
		return "", nil
	}
	if dataDir, err = realPath(dataDir); err != nil {
		return "", err
	}
	staged := stagingDir(dataDir)
	previous, name := filepath.Join(staged, previousFolder), "before-recovery-"+time.Now().UTC().Format("20060102T150405Z")
	if recovered := filepath.Join(staged, storeFolder); !pathMissing(recovered) {
		err = move(recovered, storeDir(dataDir))
	}
	if err == nil {
		kept = dataDir + "." + name
		if err = move(previous, kept); err != nil && !pathMissing(previous) { // another file system, or no permission
			kept = filepath.Join(filepath.Dir(staged), name)
			err = move(previous, kept)
		}
	}
	if err != nil {
		return "", fmt.Errorf("finish the recovery: %w; delete nothing in %s, the next start tries again", err, staged)
	}
	return kept, os.RemoveAll(staged)
}

// move renames durably.
func move(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(durable.SyncDir(filepath.Dir(to)), durable.SyncDir(filepath.Dir(from)))
}
