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
	"github.com/unibus/unibus/sut/store"
)

// Recovery is the store of a surviving node, turned into a cluster of this node alone. It lies
// in the data directory, beside the node's own store, until Use.
type Recovery struct {
	Node    string            `json:"node"`
	Members int               `json:"members"` // of the cluster until now
	Streams []RecoveredStream `json:"streams"`
	Kept    string            `json:"kept,omitempty"` // where Use moved the store of before

	dir, staged string
	dropped     []string // names of Raft groups
	unlock      func() error
}

// RecoveredStream is a stream that the cluster had.
type RecoveredStream struct {
	Account  string    `json:"account"`
	Name     string    `json:"name"`
	Lost     bool      `json:"lost"` // this node had no replica: the stream is empty now
	Messages uint64    `json:"messages"`
	LastSeq  uint64    `json:"last_seq"`
	LastTime time.Time `json:"last_time"`
}

// stage copies the store, without the dropped Raft logs.
func (r *Recovery) stage(ctx context.Context) error {
	if err := os.RemoveAll(r.staged); err != nil {
		return err
	}
	if err := os.Mkdir(r.staged, durable.DirMode); err != nil {
		return err
	}
	if err := ownLike(r.staged, r.dir); err != nil { // the daemon looks into it if this process is killed
		return err
	}
	if err := copyTree(ctx, filepath.Join(r.staged, storeFolder), storeDir(r.dir)); err != nil {
		return err
	}
	for _, group := range r.dropped {
		if log, ok := store.Find(r.staged, group, true); ok {
			if err := os.RemoveAll(log.Dir); err != nil {
				return err
			}
		}
	}
	return nil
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
