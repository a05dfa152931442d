package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/cluster"
)

var errNoServer = errors.New("it is neither a release such as " + LatestServer +
	", nor a commit, nor a program or a folder with its source")

var commit = regexp.MustCompile(`^[0-9a-f]{7,40}$`)

// Server returns nats-server as its users name it: a release, a commit of its repository, a
// program, or a folder with the source of a fork.
func Server(ctx context.Context, name string, o Options) (cluster.Build, error) {
	info, err := os.Stat(name)
	switch {
	case natsVersion.MatchString(name):
		return Resolve(ctx, string(cluster.NATSServer)+"@"+name, o)
	case err == nil && info.IsDir():
		return fork(ctx, name, o)
	case err == nil:
		return File(ctx, cluster.NATSServer, name)
	case commit.MatchString(name):
		version, err := VersionOfCommit(ctx, name, o)
		if err != nil {
			return cluster.Build{}, err
		}
		return Resolve(ctx, string(cluster.NATSServer)+"@"+version, o)
	}
	return cluster.Build{}, fmt.Errorf("nats-server %q: %w", name, errNoServer)
}

// Named returns a build as an experiment names it: in the way of [Resolve], or of [Server].
func Named(ctx context.Context, name string, o Options) (cluster.Build, error) {
	if _, _, err := Parse(name); err == nil {
		return Resolve(ctx, name, o)
	}
	return Server(ctx, name, o)
}

// fork builds a source tree of nats-server.
func fork(ctx context.Context, tree string, o Options) (cluster.Build, error) {
	b, err := newBuilder(o)
	if err != nil {
		return cluster.Build{}, err
	}
	if tree, err = filepath.Abs(tree); err != nil {
		return cluster.Build{}, fmt.Errorf("find the source of nats-server: %w", err)
	}
	b.log(string(cluster.NATSServer), "in "+tree)
	build := cluster.Build{Kind: cluster.NATSServer, Source: tree}
	if build.Version, err = versionIn(tree); err != nil {
		return cluster.Build{}, err
	}
	build.Path, err = b.store(string(cluster.NATSServer), "fork-"+b.goos()+"-", func(dir, out string) error {
		return b.buildSource(ctx, tree, dir, out)
	})
	return describe(build, err)
}

// serverVersion matches the constant with the version in nats-server's source.
var serverVersion = regexp.MustCompile(`(?m)^\s*VERSION = "(.+)"$`)

// versionIn reads the version of a source tree of nats-server.
func versionIn(tree string) (string, error) {
	file := filepath.Join(tree, "server", "const.go")
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read the version of nats-server: %w", err)
	}
	m := serverVersion.FindSubmatch(text)
	if m == nil {
		return "", fmt.Errorf("%s has no constant VERSION", file)
	}
	return "v" + string(m[1]), nil
}

// versionOf asks the program.
func versionOf(ctx context.Context, path string) (string, error) {
	out, err := exec.CommandContext(ctx, path, "--version").Output()
	words := strings.Fields(string(out))
	if err != nil || len(words) == 0 || !strings.HasPrefix(string(out), string(cluster.NATSServer)) {
		return "", fmt.Errorf("%s --version does not answer as nats-server does: %q (%w)", path, out, err)
	}
	return words[len(words)-1], nil
}

// candidate matches release candidates.
var candidate = regexp.MustCompile(`-RC\.[0-9]+$`)

// Versions lists the versions of nats-server between two others, oldest first, as far as the module
// proxy lists them. It leaves out previews, and release candidates unless they are wanted.
func Versions(ctx context.Context, older, newer string, candidates bool, o Options) ([]string, error) {
	b, err := newBuilder(o)
	if err != nil {
		return nil, err
	}
	out, err := b.run(ctx, b.Cache, "list", "-m", "-versions", natsPackage)
	if err != nil {
		return nil, fmt.Errorf("list the releases of nats-server: %w", err)
	}
	return slices.DeleteFunc(strings.Fields(out)[1:], func(v string) bool {
		return !natsVersion.MatchString(v) || semver.Compare(older, v) >= 0 || semver.Compare(v, newer) >= 0 ||
			strings.Contains(v, "-") && (!candidates || !candidate.MatchString(v))
	}), nil
}

// Downgradable reports whether nats-server supports the downgrade from one release to another: its
// documentation promises it for one patch release.
func Downgradable(from, to string) bool {
	if !natsVersion.MatchString(from) || !natsVersion.MatchString(to) || semver.MajorMinor(from) != semver.MajorMinor(to) {
		return false
	}
	patch := func(version string) int {
		n, _ := strconv.Atoi(natsVersion.FindStringSubmatch(version)[2]) // digits
		return n
	}
	return patch(from)-patch(to) <= 1
}
