package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/sources"
)

var errNoClone = errors.New("the source is not a git clone; use a full clone of the project")

// repository returns the source tree if it is the root of a git repository. One that only surrounds it does not count.
func repository(ctx context.Context, o Options) (string, error) {
	tree, err := findClone() // the source that chaos contains has no history
	if o.Source != "" {
		tree, err = (&builder{Options: o}).source(ctx)
	}
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(tree, ".git")); err != nil {
		return "", errNoClone
	}
	below, err := runGit(ctx, "-C", tree, "rev-parse", "--show-prefix")
	if below != "" { // git passes over a .git that is empty
		return "", errNoClone
	}
	return tree, err
}

// findCommit returns the repository, and the full name of a revision in it. Its error says how to get the commit.
func findCommit(ctx context.Context, revision string, o Options) (tree, commit string, err error) {
	if tree, err = repository(ctx, o); err != nil {
		return "", "", err
	}
	revision = withoutAlias(revision)
	commit, err = runGit(ctx, "-C", tree, "rev-parse", "--verify", "--end-of-options", revision+"^{commit}")
	if err == nil {
		return tree, commit, nil
	}
	if shallow, _ := runGit(ctx, "-C", tree, "rev-parse", "--is-shallow-repository"); shallow == "true" {
		return "", "", fmt.Errorf("this shallow clone lacks the commit %s; run 'git fetch --unshallow'", revision)
	}
	return "", "", fmt.Errorf("this repository lacks the commit %s; fetch a history that has it", revision)
}

// CheckHistory returns why git cannot give the source of a build such as "membershipd@last-release". It builds
// nothing. For a name that needs no history of this project it returns nil.
func CheckHistory(ctx context.Context, name string, o Options) error {
	revision, ok := strings.CutPrefix(name, string(cluster.Membershipd)+"@")
	if !ok || isSource(name) || IsFile(name) {
		return nil
	}
	if _, _, err := findCommit(ctx, revision, o); err != nil {
		return fmt.Errorf("cannot build %s: %w", name, err)
	}
	return nil
}

// Checkout puts the source tree of a commit into a new folder.
func Checkout(ctx context.Context, revision, dir string, o Options) error {
	tree, commit, err := findCommit(ctx, revision, o)
	if err != nil {
		return fmt.Errorf("check out %q: %w", revision, err)
	}
	for _, args := range [][]string{
		{"-C", tree, "diff", "--shortstat", commit, "--"}, // a partial clone downloads the files for this
		{"clone", "--quiet", "--shared", "--no-checkout", "--config=log.showSignature=false", tree, dir},
		{"-C", dir, "fetch", "--quiet", "--update-shallow", tree, commit}, // a shallow clone shares only its branches
		{"-C", dir, "checkout", "--quiet", "--detach", commit},
	} {
		if _, err := runGit(ctx, args...); err != nil {
			return fmt.Errorf("check out %q: %w", revision, err)
		}
	}
	return nil
}

// commitOf returns the [cluster.Build.Commit] of a daemon that is built with these options.
func commitOf(ctx context.Context, o Options) string {
	if o.Source == "" && Packed() { // a release does not build from the clone around it
		return ""
	}
	tree, commit, err := findCommit(ctx, "HEAD", o)
	if err != nil {
		return ""
	}
	if !committed(ctx, tree) {
		return commit + "-dirty"
	}
	return commit
}

// committed reports whether git confirms that the daemon's sources are those of HEAD.
func committed(ctx context.Context, tree string) bool {
	patterns, err := sources.Patterns(os.DirFS(tree))
	if err != nil {
		return false
	}
	args := []string{"-C", tree, "status", "--porcelain", "--untracked-files=all", "--ignored", "--",
		sources.ReleasedFile, ":(exclude)*_test.go"}
	for _, pattern := range patterns {
		args = append(args, ":(glob)"+pattern)
	}
	changes, err := runGit(ctx, args...)
	return err == nil && changes == ""
}
