package program

import (
	"context"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/sut/internal/sources"
)

// SourceVersion returns the version that membershipd has when it is built from a source tree.
func SourceVersion(tree fs.FS) (string, error) { return sources.Version(tree) }

// treeVersion is like [SourceVersion], but also accepts the trees of older releases. It returns "devel" if the
// version cannot be determined.
func treeVersion(ctx context.Context, tree string) string {
	version, err := readTreeVersion(ctx, tree)
	if err != nil || version == "" || strings.ContainsAny(version, " '\"") {
		return "devel"
	}
	return version
}

// readTreeVersion returns a tree's version. Older releases lack package sources, and compute it in a shell script.
func readTreeVersion(ctx context.Context, tree string) (string, error) {
	if _, err := os.Stat(filepath.Join(tree, sources.Folder)); err == nil {
		return SourceVersion(os.DirFS(tree))
	}
	script := exec.CommandContext(ctx, "sh", filepath.Join(tree, "cmd/membershipd/version.sh"))
	script.Env = gitEnv() // the script may run git
	out, err := script.Output()
	return strings.TrimSpace(string(out)), err
}
