package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/unibus/unibus/sut/cluster"
)

// Local is a data directory that this process can open. Backends embed it in their nodes, to
// implement cluster.Storage and cluster.Editable.
type Local struct {
	Node cluster.NodeID
	Path string
	Omit func(path string) bool // leaves files out of copies
	// KeepStopped prevents a start of the daemon until release is called. It fails with
	// cluster.ErrRunning if the daemon runs.
	KeepStopped func(ctx context.Context) (release func(), err error)
}

var (
	_ cluster.Storage  = (*Local)(nil)
	_ cluster.Editable = (*Local)(nil)
)

// use calls f with the directory.
func use[T any](l *Local, doing string, f func(*os.Root) (T, error)) (result T, err error) {
	root, err := os.OpenRoot(l.Path)
	if err == nil {
		result, err = f(root)
		err = errors.Join(err, root.Close())
	}
	if err != nil {
		return result, fmt.Errorf("%s of %s: %w", doing, l.Node, err)
	}
	return result, nil
}

// change calls f with the directory of a stopped node.
func change[T any](ctx context.Context, l *Local, doing string, f func(*os.Root) (T, error)) (result T, err error) {
	release, err := l.KeepStopped(ctx)
	if err != nil {
		return result, fmt.Errorf("%s of %s: %w", doing, l.Node, err)
	}
	defer release()
	return use(l, doing, f)
}

// Usage implements cluster.Storage.
func (l *Local) Usage(context.Context) (cluster.Usage, error) {
	return use(l, "measure the data", Usage)
}

// Wipe implements cluster.Storage.
func (l *Local) Wipe(ctx context.Context) (cluster.Usage, error) {
	return change(ctx, l, "wipe the data", Wipe)
}

// CopyStore implements cluster.Storage.
func (l *Local) CopyStore(ctx context.Context, dir string) error {
	_, err := use(l, "copy the store", func(r *os.Root) (struct{}, error) { return struct{}{}, Copy(ctx, r, dir, l.Omit) })
	return err
}

// Files implements cluster.Editable.
func (l *Local) Files(context.Context) ([]cluster.FileInfo, error) {
	return use(l, "list the files", Files)
}

// ReadFile implements cluster.Editable.
func (l *Local) ReadFile(_ context.Context, path string, offset int64, n int) ([]byte, error) {
	return use(l, "read a file", func(r *os.Root) ([]byte, error) { return Read(r, path, offset, n) })
}

// Edit implements cluster.Editable.
func (l *Local) Edit(ctx context.Context, e cluster.Edit) (cluster.Edited, error) {
	apply := func(r *os.Root) (cluster.Edited, error) { return Apply(r, e) }
	if e.Running {
		return use(l, "edit a file", apply)
	}
	return change(ctx, l, "edit a file", apply)
}

// ProbeDisk implements a part of cluster.DiskFaulty. A slow disk can take longer than ctx allows.
func (l *Local) ProbeDisk(ctx context.Context, under string) (cluster.DiskProbe, error) {
	type result struct {
		cluster.DiskProbe
		error
	}
	done := make(chan result, 1)
	go func() {
		p, err := use(l, "probe the disk", func(r *os.Root) (cluster.DiskProbe, error) { return Probe(r, under) })
		done <- result{p, err}
	}()
	select {
	case r := <-done:
		return r.DiskProbe, r.error
	case <-ctx.Done():
		return cluster.DiskProbe{}, ctx.Err()
	}
}
