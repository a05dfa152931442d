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

// This file gives access to this project's git history. The harness needs it to build earlier versions of membershipd,
// such as the release that an upgrade starts from, and to name the commit of the build under test.

var errNoClone = errors.New("the source is not a git clone; use a full clone of the project")

// repositoryRoot returns the source tree if it is the root of a git repository. A tree that merely lies inside
// some other repository does not count.
func repositoryRoot(ctx context.Context, o Options) (string, error) {
	tree, err := findClone() // the embedded source has no git history
	if o.Source != "" {
		tree, err = (&builder{Options: o}).sourceTree(ctx)
	}
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(tree, ".git")); err != nil {
		return "", errNoClone
	}
	prefix, err := runGit(ctx, "-C", tree, "rev-parse", "--show-prefix")
	if prefix != "" { // git skipped an empty .git and found an enclosing repository
		return "", errNoClone
	}
	return tree, err
}

// findCommit returns the repository's root and the full hash of a revision. If the commit is missing, the error
// says how to fetch it.
func findCommit(ctx context.Context, revision string, o Options) (tree, commit string, err error) {
	if tree, err = repositoryRoot(ctx, o); err != nil {
		return "", "", err
	}
	revision = resolveAlias(revision) // "last-release" is not a git revision
	commit, err = runGit(ctx, "-C", tree, "rev-parse", "--verify", "--end-of-options", revision+"^{commit}")
	if err == nil {
		return tree, commit, nil
	}
	if shallow, _ := runGit(ctx, "-C", tree, "rev-parse", "--is-shallow-repository"); shallow == "true" {
		return "", "", fmt.Errorf("this shallow clone lacks the commit %s; run 'git fetch --unshallow'", revision)
	}
	return "", "", fmt.Errorf("this repository lacks the commit %s; fetch a history that has it", revision)
}

// CheckHistory returns an error if git cannot provide the source of a build such as "membershipd@last-release". It
// builds nothing, and returns nil for a name that does not need this project's git history.
func CheckHistory(ctx context.Context, name string, o Options) error {
	revision, ok := strings.CutPrefix(name, string(cluster.Membershipd)+"@")
	// The path of a source directory or of a binary may happen to start with the same prefix.
	if !ok || isSource(name) || IsFile(name) {
		return nil
	}
	if _, _, err := findCommit(ctx, revision, o); err != nil {
		return fmt.Errorf("cannot build %s: %w", name, err)
	}
	return nil
}

// Checkout checks out a revision of this project into the new directory dir.
func Checkout(ctx context.Context, revision, dir string, o Options) error {
	tree, commit, err := findCommit(ctx, revision, o)
	if err != nil {
		return fmt.Errorf("check out %q: %w", revision, err)
	}
	// The clone borrows the objects of tree (--shared), so tree must have all of the commit's files first.
	for _, args := range [][]string{
		{"-C", tree, "diff", "--shortstat", commit, "--"}, // makes a partial clone download the commit's files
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

// commitOf returns the commit from which membershipd is built with these options, followed by "-dirty" if its source
// files have changed since. It returns "" if the commit is unknown.
func commitOf(ctx context.Context, o Options) string {
	if o.Source == "" && Packed() { // a release binary contains a prebuilt membershipd, even inside a clone
		return ""
	}
	tree, commit, err := findCommit(ctx, "HEAD", o)
	if err != nil {
		return ""
	}
	if !daemonSourceIsClean(ctx, tree) {
		return commit + "-dirty"
	}
	return commit
}

// daemonSourceIsClean reports whether git confirms that membershipd's source files match HEAD.
func daemonSourceIsClean(ctx context.Context, tree string) bool {
	patterns, err := sources.Patterns(os.DirFS(tree))
	if err != nil {
		return false
	}
	// Untracked and ignored files count, because the compiler reads them too. Tests are not part of the binary.
	// ReleasedFile holds the release's version number.
	args := []string{"-C", tree, "status", "--porcelain", "--untracked-files=all", "--ignored", "--",
		sources.ReleasedFile, ":(exclude)*_test.go"}
	for _, pattern := range patterns {
		args = append(args, ":(glob)"+pattern)
	}
	changes, err := runGit(ctx, args...)
	return err == nil && changes == ""
}
