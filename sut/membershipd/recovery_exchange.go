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

	"github.com/unibus/unibus/sut/membershipd/durable"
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
	storeFolder    = "jetstream" // in the data directory: the files of nats-server
	damagedFolder  = "damaged"   // in the data directory: what package repair replaced
	previousFolder = "previous"  // in the staging directory
)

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

// stagingDir returns the data directory that a recovery works in.
func stagingDir(dataDir string) string { return storeDir(dataDir) + ".recovering" }

// exchanging reports whether the staging directory may hold the node's previous store.
func exchanging(dataDir string) bool {
	return !missing(filepath.Join(stagingDir(dataDir), previousFolder, storeFolder))
}

func missing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// Use puts the recovered store in the place of the node's own, which it keeps.
func (r *Recovery) Use() (err error) {
	if err := r.beginExchange(); err != nil {
		return errors.Join(fmt.Errorf("move the present store aside: %w", err), r.Discard())
	}
	r.Kept, err = finishExchange(r.dir)
	return errors.Join(err, r.unlock())
}

// Discard leaves everything as it was.
func (r *Recovery) Discard() error {
	if exchanging(r.dir) {
		return r.unlock()
	}
	return errors.Join(os.RemoveAll(r.staged), r.unlock())
}

// beginExchange makes the recovered store durable, and does step 1.
func (r *Recovery) beginExchange() error {
	previous := filepath.Join(r.staged, previousFolder)
	if err := os.Mkdir(previous, durable.DirMode); err != nil {
		return err
	}
	if err := copyFile(filepath.Join(previous, identityFile), filepath.Join(r.dir, identityFile),
		durable.FileMode); err != nil {
		return err
	}
	if err := r.handOver(r.staged); err != nil {
		return err
	}
	if repaired := filepath.Join(r.staged, damagedFolder); !missing(repaired) { // the node reports these losses
		to := filepath.Join(r.dir, damagedFolder)
		if err := errors.Join(copyTree(context.Background(), to, repaired), r.handOver(to)); err != nil {
			return err
		}
	}
	return move(storeDir(r.dir), filepath.Join(previous, storeFolder))
}

// handOver gives a tree to the owner of the data directory, and syncs its directories and its name.
func (r *Recovery) handOver(tree string) error {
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
	if recovered := filepath.Join(staged, storeFolder); !missing(recovered) {
		err = move(recovered, storeDir(dataDir))
	}
	if err == nil {
		kept = dataDir + "." + name
		if err = move(previous, kept); err != nil && !missing(previous) { // another file system, or no permission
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

// copyTree copies a directory with its modes. It replaces no file.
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
		return os.Chtimes(target, info.ModTime(), info.ModTime()) // a start reads the time of a stream's last edit
	})
}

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
