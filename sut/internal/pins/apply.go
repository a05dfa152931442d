package pins

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/internal/atomicfile"
)

// A pin holds the changes to go.mod and go.sum that select another nats-server version (pins.go). This file writes the
// changed files to a cache, so that a build can use them without modifying the source tree. The directory's name
// includes a digest of its inputs, so that different trees and pins do not share one.

// appliedPinStem names the copy of the pin, pin.mod and pin.sum, in the directory that [Pin.WriteModFiles] returns.
// [Find] reads the copy, so the directory can also stand for a pin that was never saved.
const appliedPinStem = "pin"

// WriteModFiles writes the merged go.mod and go.sum to a subdirectory of cache, and returns that directory. Pass them
// to the go command with -modfile=DIR/go.mod or with -overlay=DIR/overlay.json. Only the overlay is safe in GOFLAGS,
// because it has no effect on other modules.
func (p Pin) WriteModFiles(cache string) (string, error) {
	m, err := p.merged()
	if err != nil {
		return "", err
	}
	// Depending on $PWD, the go command sees the tree's path with or without symbolic links resolved, so the overlay
	// must list both.
	tree, err := filepath.Abs(p.tree)
	if err != nil {
		return "", err
	}
	resolved, err := filepath.EvalSymlinks(tree)
	if err != nil {
		return "", err
	}
	digest := sha256.Sum256(fmt.Appendf(m.text(), "%q", []string{m.sums, p.Toolchain(), tree, resolved}))
	dir := filepath.Join(cache, fmt.Sprintf("pin-%s-%.8x", p.Version, digest))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for _, name := range []string{"go.mod", "go.sum"} {
		replace[filepath.Join(tree, name)] = filepath.Join(dir, name)
		replace[filepath.Join(resolved, name)] = filepath.Join(dir, name)
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{replace})
	err = errors.Join(err, writeIfChanged(filepath.Join(dir, "overlay.json"), overlay), m.write(filepath.Join(dir, "go")))
	if p.HasChanges() {
		err = errors.Join(err, p.changes.write(filepath.Join(dir, appliedPinStem)))
	}
	return dir, err
}

// writeIfChanged replaces a file atomically, so that a concurrent build never reads a partial file. It does nothing
// if the file already has that content.
func writeIfChanged(path string, content []byte) error {
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return nil
	}
	return atomicfile.Replace(path, func(f *os.File) error {
		if _, err := f.Write(content); err != nil {
			return err
		}
		return f.Chmod(0o644)
	})
}
