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

// contained is the module's tree, as far as builds need it; nil for none.
var contained fs.FS

// UseSource gives the source that this program was built from, for builds outside of a clone. Call it
// before anything else of this package.
func UseSource(tree fs.FS) { contained = tree }

// Contained returns what [UseSource] was given, or nil.
func Contained() fs.FS { return contained }

// containedDigest changes with the name or the content of any contained file.
func containedDigest() (string, error) {
	h := sha256.New()
	err := fs.WalkDir(contained, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(contained, name)
		_, _ = fmt.Fprintf(h, "%q %d %s", name, len(b), b) // a hash takes all
		return err
	})
	return hex.EncodeToString(h.Sum(nil)), err
}

// difference names a file that a tree has changed, lost, or added to a package of this program. It
// returns "" if there is none. Tests do not count. Nor do go.mod and go.sum if this program was built with a pin
// of the tree: it then contains the merged files.
func difference(tree string) string {
	pin, _ := pins.Find(tree, linkedServer()) // without one, all files count
	other, found := os.DirFS(tree), ""
	_ = fs.WalkDir(contained, ".", func(name string, d fs.DirEntry, _ error) error { // the tree is in memory
		names := []string{name}
		if d.IsDir() && name != "." {
			names, _ = fs.Glob(other, path.Join(name, "[a-z]*.go")) // the pattern is well-formed
		} else if d.IsDir() || pin.HasChanges() && (name == "go.mod" || name == "go.sum") {
			return nil
		}
		for _, n := range names {
			if !strings.HasSuffix(n, "_test.go") && !sameAsContained(other, n) {
				found = n
				return fs.SkipAll
			}
		}
		return nil
	})
	return found
}

func sameAsContained(other fs.FS, name string) bool {
	a, errA := fs.ReadFile(contained, name)
	b, errB := fs.ReadFile(other, name)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}
