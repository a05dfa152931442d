package program

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/unibus/unibus/sut/internal/pins"
)

// The chaos binary embeds the source that it was built from, so that it can build membershipd and the simulated
// harness outside a git clone. This file holds that source and compares it with a tree on disk, which
// detects both a clone that has changed since chaos was built and a damaged copy of the source in the cache.

// embeddedSource is the part of the module's source that builds need, or nil if this binary embeds none.
var embeddedSource fs.FS

// UseSource registers the source tree that this binary was built from, for builds outside a git clone. It must be
// called before any other function in this package.
func UseSource(tree fs.FS) { embeddedSource = tree }

// Contained returns the source tree that was passed to [UseSource], or nil.
func Contained() fs.FS { return embeddedSource }

// embeddedSourceDigest returns a hash of the names and contents of all embedded source files.
func embeddedSourceDigest() (string, error) {
	h := sha256.New()
	err := fs.WalkDir(embeddedSource, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(embeddedSource, name)
		_, _ = fmt.Fprintf(h, "%q %d %s", name, len(b), b) // writing to a hash cannot fail
		return err
	})
	return hex.EncodeToString(h.Sum(nil)), err
}

// firstDifferingFile compares a tree on disk with the embedded source. It returns the name of a file that is
// changed, missing, or added to an embedded package, or "" if there is none.
//
// Test files are ignored. So are go.mod and go.sum if this binary was built with one of the tree's alternative
// nats-server versions (see package pins), because it then embeds the merged versions of those files.
func firstDifferingFile(tree string) string {
	pin, _ := pins.Find(tree, linkedServerVersion()) // without a pin, go.mod and go.sum are compared too
	onDisk := os.DirFS(tree)
	found := ""
	_ = fs.WalkDir(embeddedSource, ".", func(name string, d fs.DirEntry, _ error) error { // in memory: cannot fail
		var files []string
		switch isModFile := name == "go.mod" || name == "go.sum"; {
		case name == ".": // files that were added to the root directory do not count
		case d.IsDir():
			// The walk visits only embedded files, so list the directory on disk to find the added ones.
			files, _ = fs.Glob(onDisk, path.Join(name, "[a-z]*.go")) // the pattern is well-formed
		case isModFile && pin.HasChanges():
		default:
			files = []string{name}
		}
		for _, file := range files {
			if !strings.HasSuffix(file, "_test.go") && !matchesEmbedded(onDisk, file) {
				found = file
				return fs.SkipAll
			}
		}
		return nil
	})
	return found
}

func matchesEmbedded(other fs.FS, name string) bool {
	a, errA := fs.ReadFile(embeddedSource, name)
	b, errB := fs.ReadFile(other, name)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}
