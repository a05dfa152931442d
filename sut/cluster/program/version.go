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

// SourceVersion returns the version of the daemon that a source tree gives.
func SourceVersion(tree fs.FS) (string, error) { return sources.Version(tree) }

// treeVersion is [SourceVersion] for the tree of any release. It is "devel" if the tree does not tell.
func treeVersion(ctx context.Context, tree string) string {
	version, err := anyVersion(ctx, tree)
	if err != nil || version == "" || strings.ContainsAny(version, " '\"") {
		return "devel"
	}
	return version
}

func anyVersion(ctx context.Context, tree string) (string, error) {
	if _, err := os.Stat(filepath.Join(tree, sources.Folder)); err == nil {
		return SourceVersion(os.DirFS(tree))
	}
	script := exec.CommandContext(ctx, "sh", filepath.Join(tree, "cmd/membershipd/version.sh"))
	script.Env = gitEnv() // that of an older release asks git
	out, err := script.Output()
	return strings.TrimSpace(string(out)), err
}
