// Package datadir reads, damages and removes files of a node's data directory, for backends and for
// the fault agent. All access goes through an os.Root, which follows no link out of the directory.
package datadir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/cluster"
)

// MaxChunk bounds one read or write, in bytes.
const MaxChunk = 32 << 10

// shown is how many bytes around an edit are recorded.
const shown = 32

// Errors that callers test for.
var (
	ErrBadEdit  = errors.New("the edit makes no sense")
	ErrNoChange = errors.New("the edit would change nothing")
)

// Files returns the regular files below root, by path. It skips those that a running daemon removes
// meanwhile.
func Files(root *os.Root) ([]cluster.FileInfo, error) {
	var out []cluster.FileInfo
	err := fs.WalkDir(root.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			out = append(out, cluster.FileInfo{Path: path, Size: info.Size(), Modified: info.ModTime()})
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list files: %w", err)
	}
	return out, nil
}

// Usage counts the regular files below root.
func Usage(root *os.Root) (u cluster.Usage, err error) {
	files, err := Files(root)
	for _, f := range files {
		u.Files, u.Bytes = u.Files+1, u.Bytes+f.Size
	}
	return u, err
}

// Wipe removes everything below root, and returns what was there.
func Wipe(root *os.Root) (cluster.Usage, error) {
	before, err := Usage(root)
	if err != nil {
		return before, err
	}
	entries, err := fs.ReadDir(root.FS(), ".")
	errs := []error{err}
	for _, e := range entries {
		errs = append(errs, root.RemoveAll(e.Name()))
	}
	return before, errors.Join(errs...)
}

// Copy copies the regular files below root to dir, without those that a running daemon removes
// meanwhile. It leaves out the paths for which omit returns true.
func Copy(ctx context.Context, root *os.Root, dir string, omit func(path string) bool) error {
	files, err := Files(root)
	if err = errors.Join(err, os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	for _, f := range files {
		if omit(f.Path) {
			continue
		}
		err := errors.Join(ctx.Err(), copyFile(root, f.Path, filepath.Join(dir, filepath.FromSlash(f.Path))))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("copy %s: %w", f.Path, err)
		}
	}
	return nil
}

func copyFile(root *os.Root, name, to string) error {
	from, err := root.Open(filepath.FromSlash(name))
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // read-only
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}

// Read returns up to n bytes of a file from offset on.
func Read(root *os.Root, path string, offset int64, n int) ([]byte, error) {
	if n < 1 || n > MaxChunk || offset < 0 {
		return nil, fmt.Errorf("read %s: %w: %d bytes from %d on", path, ErrBadEdit, n, offset)
	}
	f, err := root.Open(filepath.FromSlash(path))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	defer func() { _ = f.Close() }() // read-only
	return readAt(f, path, offset, n)
}

func readAt(f *os.File, path string, offset int64, n int) ([]byte, error) {
	b := make([]byte, n)
	got, err := f.ReadAt(b, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return b[:got], nil
}

// Apply makes one edit and returns the bytes there before and after. It fails with ErrNoChange if
// the edit would change nothing.
func Apply(root *os.Root, e cluster.Edit) (cluster.Edited, error) {
	out := cluster.Edited{Path: e.Path, Kind: e.Kind, Offset: e.Offset}
	name := filepath.FromSlash(e.Path)
	if e.Kind == cluster.EditAppend {
		return out, appendTo(root, name, e.Data)
	}
	info, err := root.Lstat(name)
	if err != nil {
		return out, fmt.Errorf("edit %s: %w", e.Path, err)
	}
	if !info.Mode().IsRegular() || e.Offset < 0 || e.Offset > info.Size() {
		return out, fmt.Errorf("edit %s (%d bytes) at %d: %w", e.Path, info.Size(), e.Offset, ErrBadEdit)
	}
	out.SizeBefore = info.Size()
	if e.Kind == cluster.EditRemove {
		return out, root.Remove(name)
	}
	if out.Before, err = Read(root, e.Path, e.Offset, max(shown, min(len(e.Data), MaxChunk))); err != nil {
		return out, err
	}
	if err := edit(root, name, e, out); err != nil {
		return out, fmt.Errorf("edit %s: %w", e.Path, err)
	}
	if info, err = root.Lstat(name); err != nil {
		return out, fmt.Errorf("look at %s after the edit: %w", e.Path, err)
	}
	out.SizeAfter = info.Size()
	out.After, err = Read(root, e.Path, e.Offset, len(out.Before)+1)
	out.After = out.After[:min(len(out.After), len(out.Before))]
	return out, err
}

// edit changes the file.
func edit(root *os.Root, name string, e cluster.Edit, was cluster.Edited) error {
	switch {
	case e.Kind == cluster.EditWrite && (len(e.Data) == 0 || len(e.Data) > MaxChunk):
		return fmt.Errorf("%w: %d bytes to write", ErrBadEdit, len(e.Data))
	case e.Kind == cluster.EditWrite && bytes.Equal(e.Data, was.Before[:min(len(e.Data), len(was.Before))]),
		e.Kind == cluster.EditTruncate && e.Offset == was.SizeBefore:
		return ErrNoChange
	}
	f, err := root.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	switch e.Kind {
	case cluster.EditWrite:
		_, err = f.WriteAt(e.Data, e.Offset)
	case cluster.EditTruncate:
		err = f.Truncate(e.Offset)
	default:
		err = fmt.Errorf("%w: kind %q", ErrBadEdit, e.Kind)
	}
	return errors.Join(err, f.Close())
}
