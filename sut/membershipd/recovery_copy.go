package membershipd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/store"
)

// This file handles the files of a disaster recovery, which turns one surviving node into a new cluster. The recovery
// works on a copy of the store in a staging directory, so that a failure leaves the original untouched. Use then
// exchanges the two stores by renames; recovery_exchange.go completes them, also after a crash. The command may run as
// another user than the daemon, so ownLike gives new files to the data directory's owner.

// Recovery is a copy of a surviving node's store, converted into a single-node cluster. The copy is staged next to the
// node's store, and has no effect until [Recovery.Use]. The data directory stays locked until Use or
// [Recovery.Discard] is called.
type Recovery struct {
	Node    string            `json:"node"`
	Members int               `json:"members"` // size of the cluster before the recovery
	Streams []RecoveredStream `json:"streams"`
	Kept    string            `json:"kept,omitempty"` // where Use moved the previous store

	dir, stagingDir string   // the node's data directory, and the staging directory with the copy
	droppedGroups   []string // Raft groups whose logs are left out of the copy
	unlock          func() error
}

// RecoveredStream describes the state of one of the cluster's streams after the recovery.
type RecoveredStream struct {
	Account  string    `json:"account"`
	Name     string    `json:"name"`
	Lost     bool      `json:"lost"` // this node had no replica: the stream is empty now
	Messages uint64    `json:"messages"`
	LastSeq  uint64    `json:"last_seq"`
	LastTime time.Time `json:"last_time"`
}

// stage copies the store into a fresh staging directory, and removes the dropped Raft logs from the copy.
func (r *Recovery) stage(ctx context.Context) error {
	if err := os.RemoveAll(r.stagingDir); err != nil {
		return err
	}
	if err := os.Mkdir(r.stagingDir, durable.DirMode); err != nil {
		return err
	}
	// If this process is killed, the daemon must be able to look into the directory, possibly as another user.
	if err := ownLike(r.stagingDir, r.dir); err != nil {
		return err
	}
	if err := copyTree(ctx, filepath.Join(r.stagingDir, storeFolder), storeDir(r.dir)); err != nil {
		return err
	}
	for _, group := range r.droppedGroups {
		if log, ok := store.Find(r.stagingDir, group, true /* Raft log */); ok {
			if err := os.RemoveAll(log.Dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// Use replaces the node's store with the recovered store, and unlocks the data directory. The previous store is
// preserved at r.Kept.
func (r *Recovery) Use() (err error) {
	if err := r.beginExchange(); err != nil {
		return errors.Join(fmt.Errorf("move the present store aside: %w", err), r.Discard())
	}
	r.Kept, err = finishExchange(r.dir)
	return errors.Join(err, r.unlock())
}

// Discard deletes the recovered store, and unlocks the data directory. If the exchange of the stores has already
// begun, it deletes nothing, because the staging directory then holds the node's previous store.
func (r *Recovery) Discard() error {
	if exchanging(r.dir) {
		return r.unlock()
	}
	return errors.Join(os.RemoveAll(r.stagingDir), r.unlock())
}

// beginExchange makes the recovered store durable, and then moves the node's store into the staging directory. That
// move is step 1 of the exchange described in recovery_exchange.go, and commits the recovery.
func (r *Recovery) beginExchange() error {
	previous := filepath.Join(r.stagingDir, previousFolder)
	if err := os.Mkdir(previous, durable.DirMode); err != nil {
		return err
	}
	if err := copyFile(filepath.Join(previous, identityFile), filepath.Join(r.dir, identityFile),
		durable.FileMode); err != nil {
		return err
	}
	if err := r.chownAndSync(r.stagingDir); err != nil {
		return err
	}
	// Carry over the blocks that the recovery's repair quarantined, so that the node reports those losses.
	if repaired := filepath.Join(r.stagingDir, damagedFolder); !pathMissing(repaired) {
		to := filepath.Join(r.dir, damagedFolder)
		if err := errors.Join(copyTree(context.Background(), to, repaired), r.chownAndSync(to)); err != nil {
			return err
		}
	}
	return move(storeDir(r.dir), filepath.Join(previous, storeFolder))
}

// chownAndSync gives a directory tree to the data directory's owner, and syncs the tree's directories and its parent.
func (r *Recovery) chownAndSync(tree string) error {
	if err := ownLike(tree, r.dir); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(tree)); err != nil {
		return err
	}
	return filepath.WalkDir(tree, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return durable.SyncDir(path)
	})
}

// copyTree copies a directory tree, with its permissions and the files' modification times. It fails rather than
// overwrite a file.
func copyTree(ctx context.Context, to, from string) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, rel)
		switch {
		case entry.IsDir():
			return os.MkdirAll(target, info.Mode().Perm())
		case !info.Mode().IsRegular():
			return fmt.Errorf("%s is neither a file nor a directory", path)
		}
		if err := copyFile(target, path, info.Mode().Perm()); err != nil {
			return err
		}
		// The next start uses the modification time of a stream's metadata as the time of its last configuration
		// update.
		return os.Chtimes(target, info.ModTime(), info.ModTime())
	})
}

// copyFile copies a file and syncs the copy. The destination must not exist.
func copyFile(to, from string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // only read
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}
