package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Repository has the source of nats-server.
const Repository = "https://github.com/nats-io/nats-server"

// ofCommit matches the versions that 'git describe' gives to commits between two releases.
var ofCommit = regexp.MustCompile(`-[0-9]+-g([0-9a-f]{7,40})$`)

// history is a copy of nats-server's repository in the cache.
type history string

// history returns the history of nats-server with the given revisions. Git downloads files when
// they are needed.
func (b *builder) history(ctx context.Context, revisions ...string) (history, error) {
	lock, err := b.lock(ctx, "history")
	if err != nil {
		return "", err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	h := history(filepath.Join(b.Cache, "nats-server.git"))
	if _, err := os.Stat(string(h)); err != nil {
		partial := string(h) + ".new"
		if err := os.RemoveAll(partial); err != nil { // of an interrupted call
			return "", fmt.Errorf("clone nats-server: %w", err)
		}
		if _, err := git(ctx, "clone", "--quiet", "--bare", "--filter=tree:0", Repository, partial); err != nil {
			return "", err
		}
		if err := os.Rename(partial, string(h)); err != nil {
			return "", fmt.Errorf("clone nats-server: %w", err)
		}
	}
	for _, r := range revisions {
		if _, err := h.git(ctx, "rev-parse", "--quiet", "--verify", "--end-of-options", r+"^{commit}"); err != nil {
			_, err := h.git(ctx, "fetch", "--quiet", "--tags", "origin", "+refs/heads/*:refs/heads/*")
			return h, err
		}
	}
	return h, nil
}

func historyOf(ctx context.Context, o Options, revisions ...string) (history, error) {
	b, err := newBuilder(o)
	if err != nil {
		return "", err
	}
	return b.history(ctx, revisions...)
}

func (h history) git(ctx context.Context, args ...string) ([]string, error) {
	return git(ctx, append([]string{"--git-dir", string(h)}, args...)...)
}

// git returns the words that git prints.
func git(ctx context.Context, args ...string) ([]string, error) {
	out, err := runGit(ctx, args...)
	if err != nil {
		return nil, fmt.Errorf("read the history of nats-server: %w: %w", ErrUnavailable, err)
	}
	return strings.Fields(out), nil
}

// VersionOfCommit returns a version that names the last release before a commit of nats-server, and
// the commit.
func VersionOfCommit(ctx context.Context, commit string, o Options) (string, error) {
	h, err := historyOf(ctx, o, commit)
	if err != nil {
		return "", err
	}
	version, err := h.git(ctx, "describe", "--tags", "--long", "--abbrev=12", "--match=v2.*", commit)
	if err != nil {
		return "", err
	}
	return version[0], nil
}

// Commits lists the commits of nats-server between two versions, oldest first. Merged branches count
// as one commit, unless a single one is left.
func Commits(ctx context.Context, older, newer string, o Options) ([]string, error) {
	h, err := historyOf(ctx, o, older, newer)
	if err != nil {
		return nil, err
	}
	newest, err := h.git(ctx, "rev-parse", "--short=12", newer+"^{commit}")
	if err != nil {
		return nil, err
	}
	for _, how := range []string{"--first-parent", "--no-merges"} {
		all, err := h.git(ctx, "rev-list", "--topo-order", "--reverse", "--abbrev-commit", "--abbrev=12",
			how, older+".."+newer)
		if err != nil {
			return nil, err
		}
		if all = slices.DeleteFunc(all, func(c string) bool { return c == newest[0] }); len(all) > 0 {
			return all, nil
		}
	}
	return nil, nil
}

// Subject returns the first line of a commit's message.
func Subject(ctx context.Context, commit string, o Options) (string, error) {
	h, err := historyOf(ctx, o, commit)
	if err != nil {
		return "", err
	}
	words, err := h.git(ctx, "show", "--no-patch", "--format=%s", commit)
	return strings.Join(words, " "), err
}

// buildCommit builds nats-server from a commit. It may use the empty folder dir.
func (b *builder) buildCommit(ctx context.Context, commit, dir, out string) error {
	h, err := b.history(ctx, commit)
	if err != nil {
		return err
	}
	tree := filepath.Join(dir, "source")
	if _, err := h.git(ctx, "worktree", "add", "--quiet", "--detach", tree, commit); err != nil {
		return err
	}
	err = b.buildSource(ctx, tree, dir, out)
	_, removed := h.git(context.WithoutCancel(ctx), "worktree", "remove", "--force", tree)
	return errors.Join(err, removed)
}
