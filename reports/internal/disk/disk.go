// Package disk reads and writes the files of bundles and output folders. Such a folder may come from anyone, so reads
// are bounded and follow no links. Writes are atomic, because a run can be killed at any moment.
package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports"
)

// maxSmallFile limits the size of a file that is read whole, such as evidence.json, proof.json and MANIFEST.
const maxSmallFile = 32 << 20

// partialFiles matches the temporary files of [WriteFile].
const partialFiles = ".writing-*"

// OpenIn opens a plain file of the bundle. Links are errors.
func OpenIn(dir, name string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // files opened through it stay open
	st, err := root.Lstat(filepath.FromSlash(name))
	if err != nil {
		return nil, err
	}
	if !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%w: %s is not a plain file (%s)", reports.ErrTampered, name, st.Mode().Type())
	}
	return root.Open(filepath.FromSlash(name))
}

// ReadSmall reads a file whole. Its size is bounded.
func ReadSmall(dir, name string) (b []byte, err error) {
	f, err := OpenIn(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing", reports.ErrIncomplete, name)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b, err = io.ReadAll(io.LimitReader(f, maxSmallFile+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if len(b) > maxSmallFile {
		return nil, fmt.Errorf("%w: %s is larger than %d bytes", reports.ErrTampered, name, maxSmallFile)
	}
	return b, nil
}

// WriteJSON writes v for people to read.
func WriteJSON(path string, v any) error {
	buf, err := EncodeJSON(v)
	if err != nil {
		return err
	}
	return WriteFile(path, buf)
}

// EncodeJSON is the form in which bundles hold JSON.
func EncodeJSON(v any) ([]byte, error) {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode: %w", err)
	}
	return append(b, '\n'), nil
}

// WriteFile replaces path in one step: readers see the old file or the new one.
func WriteFile(path string, data []byte) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), partialFiles)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	_, werr := f.Write(data)
	if err := errors.Join(werr, f.Chmod(0o644), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// RemoveFiles deletes the named files in dir. It ignores missing files, and does not follow links out of dir.
func RemoveFiles(dir string, names ...string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // nothing was written
	for _, name := range names {
		if err := root.Remove(filepath.FromSlash(name)); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

// RemoveEmpty removes dir and its subfolders, except those that contain files.
func RemoveEmpty(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			RemoveEmpty(filepath.Join(dir, e.Name()))
		}
	}
	_ = os.Remove(dir) // fails if dir is not empty
}

// Exists reports whether there is a file, a folder or a link at path.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// RemovePartial deletes the half-written files that a killed process has left in dir.
func RemovePartial(dir string) error {
	partial, _ := fs.Glob(os.DirFS(dir), partialFiles) // the pattern is well-formed
	return RemoveFiles(dir, partial...)
}
