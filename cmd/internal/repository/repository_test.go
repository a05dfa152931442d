// Package repository_test holds the repository as a whole to its rules: who imports whom, the Go API of each release,
// the source that chaos embeds, the tiers of tests, the workflows, and the recipes of CONTRIBUTING.md.
package repository_test

import (
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"testing"
)

const (
	module = "github.com/unibus/unibus/"
	root   = "../../.."
)

// checkout has the files of the repository, by their paths from its root.
var checkout = os.DirFS(root)

func glob(t *testing.T, files fs.FS, pattern string) []string {
	t.Helper()
	found, err := fs.Glob(files, pattern)
	if len(found) == 0 {
		t.Fatalf("nothing matches %s (%v)", pattern, err)
	}
	return found
}

func output(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
