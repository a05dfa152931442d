// Package source holds the source that the running program was built from.
package source

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// Files is the module's tree, as far as builds need it. It is nil unless the program imports the
// root package.
var Files fs.FS

// Digest changes with the name or the content of any of the [Files].
func Digest() (string, error) {
	h := sha256.New()
	err := fs.WalkDir(Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(Files, name)
		_, _ = fmt.Fprintf(h, "%q %d %s", name, len(b), b) // a hash takes all
		return err
	})
	return hex.EncodeToString(h.Sum(nil)), err
}

// Difference names a file that a tree has changed, lost, or added to a package of [Files]. It
// returns "" if there is none. Tests do not count.
func Difference(tree string) string {
	other, found := os.DirFS(tree), ""
	_ = fs.WalkDir(Files, ".", func(name string, d fs.DirEntry, _ error) error { // Files is in memory
		names := []string{name}
		if d.IsDir() && name != "." {
			names, _ = fs.Glob(other, path.Join(name, "[a-z]*.go")) // the pattern is well-formed
		} else if d.IsDir() {
			return nil
		}
		for _, n := range names {
			if !strings.HasSuffix(n, "_test.go") && !same(other, n) {
				found = n
				return fs.SkipAll
			}
		}
		return nil
	})
	return found
}

func same(other fs.FS, name string) bool {
	a, errA := fs.ReadFile(Files, name)
	b, errB := fs.ReadFile(other, name)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}
