// Package program builds the programs of a test, or finds them in a cache: membershipd from this
// source tree, any release, commit or fork of nats-server, and the harness's own helpers. All are
// static.
package program

import (
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/pins"
)

// Packages that are built. The module's own ones are relative to the source tree.
const (
	module      = "github.com/unibus/unibus"
	natsPackage = pins.Server

	daemonPackage = "./cmd/membershipd"
	agentPackage  = "./cmd/faultd"
	powerPackage  = "./cmd/powerfs"
	pausePackage  = "./docker/pause"
)

// Errors that callers test for.
var (
	ErrUnknown = errors.New("it is neither membershipd, nor nats-server@vX.Y.Z, nor a program called membershipd or " +
		"nats-server, nor a folder with the source of one")
	ErrVersion     = errors.New("the version is not one of nats-server v2, such as " + LatestServer)
	ErrUnavailable = errors.New("that version of nats-server cannot be downloaded")
	ErrNoGo        = errors.New("'go' is not on PATH: install Go, or name a program instead of a version")
	ErrNoSource    = errors.New("the source tree is not found: run this in a clone of the project")
	ErrNotNewer    = errors.New("the version is not of a later minor version")
)

// natsVersion matches the tags of nats-server's module, including pre-releases.
var natsVersion = regexp.MustCompile(`^v2\.(0|[1-9][0-9]*)\.(0|[1-9][0-9]*)(-[0-9A-Za-z.-]+)?$`)

// Parse parses the form that --sut takes: "membershipd", "nats-server@v2.15.3", a program of that
// name, or a folder with the source of one. "membershipd+v2.15.4" and "membershipd+newest" also choose
// the server that the daemon embeds. "membershipd@COMMIT" and "membershipd@last-release" come from git's history.
func Parse(name string) (cluster.Kind, string, error) {
	first, version, versioned := strings.Cut(name, "@")
	kind := cluster.Kind(first)
	switch {
	case kind == cluster.Membershipd && (!versioned || revisionPattern.MatchString(version)), embeddedServerIn(name) != "":
		return cluster.Membershipd, "", nil
	case kind == cluster.NATSServer && natsVersion.MatchString(version):
		return cluster.NATSServer, version, nil
	case kind == cluster.NATSServer:
		return "", "", fmt.Errorf("%q: %w", name, ErrVersion)
	case name != "" && isSource(name):
		return cluster.Membershipd, "", nil
	case name != "" && moduleIn(name) == natsPackage:
		return cluster.NATSServer, "", nil
	case IsFile(name):
		kind = cluster.Kind(filepath.Base(name))
		if kind == cluster.Membershipd || kind == cluster.NATSServer {
			return kind, "", nil
		}
	}
	return "", "", fmt.Errorf("%q: %w", name, ErrUnknown)
}

// IsFile reports whether a name is that of a file, such as a program.
func IsFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// IsModule reports whether a file is a program for the simulation.
func IsModule(name string) bool {
	const magic = "\x00asm"
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // read-only
	b := make([]byte, len(magic))
	_, err = io.ReadFull(f, b)
	return err == nil && string(b) == magic
}

// Resolve returns the program of that name, from the cache if possible.
func Resolve(ctx context.Context, name string, o Options) (cluster.Build, error) {
	kind, version, err := Parse(name)
	if err != nil {
		return cluster.Build{}, err
	}
	if name != string(kind) && IsFile(name) {
		return File(ctx, kind, name)
	}
	if kind == cluster.Membershipd {
		if server := embeddedServerIn(name); server != "" || name == string(kind) {
			return daemon(ctx, o, "", variant{server: server})
		}
		if revision, ok := strings.CutPrefix(name, string(kind)+"@"); ok && !isSource(name) {
			return buildDaemonAt(ctx, revision, "", o)
		}
		if o.Source, err = filepath.Abs(name); err != nil {
			return cluster.Build{}, fmt.Errorf("find the source tree: %w", err)
		}
		b, err := daemon(ctx, o, "", variant{})
		b.Source = o.Source
		return b, err
	}
	if version == "" {
		return fork(ctx, name, o)
	}
	b, err := newBuilder(o)
	if err != nil {
		return cluster.Build{}, err
	}
	path, err := b.release(ctx, version)
	return describe(cluster.Build{Kind: kind, Version: version, Source: natsPackage + "@" + version, Path: path}, err)
}

// daemon builds membershipd. change says how the build differs from the source tree.
func daemon(ctx context.Context, o Options, change string, v variant) (cluster.Build, error) {
	b, err := newBuilder(o)
	if err != nil {
		return cluster.Build{}, err
	}
	path, version, err := b.own(ctx, daemonPackage, v)
	return describe(cluster.Build{Kind: cluster.Membershipd, Version: version, Path: path, Commit: commitOf(ctx, o),
		Source: module + strings.TrimPrefix(daemonPackage, ".") + change,
		Embeds: b.pin.Version, Selected: v.server != "" || semver.Compare(b.pin.Version, LatestServer) > 0}, err)
}

// describe adds the digest of a program, or says what could not be built.
func describe(b cluster.Build, err error) (cluster.Build, error) {
	if err == nil {
		b.Digest, err = Digest(b.Path)
	}
	if err == nil {
		b.TakesFailoverAfter, err = hasFailoverAfterFlag(b)
	}
	if err != nil {
		return cluster.Build{}, fmt.Errorf("build %s: %w", b.Source, err)
	}
	b.Race = hasRaceDetector(b.Path)
	return b, nil
}

// Mutant builds membershipd with one seeded bug (package sut/membershipd/internal/mutant), to test
// the harness. The version names the bug.
func Mutant(ctx context.Context, bug string, o Options) (cluster.Build, error) {
	return daemon(ctx, o, " with the seeded bug "+bug, variant{suffix: "+mutant-" + bug,
		tags: []string{"mutant", "mutant_" + strings.ReplaceAll(bug, "-", "_")}})
}

// LatestServer is the release of nats-server in go.mod, which the daemon embeds unless its build
// selects another. It is tested where none is named.
const LatestServer = "v2.15.3"

// PreviousServer is the release of nats-server from which upgrades start: the last one of the previous minor version
// that the Go of go.mod can build. It writes an older format of the store.
const PreviousServer = "v2.14.10"

// PreviousEmbedded is the oldest release that the daemon accepts. See [Previous].
const PreviousEmbedded = LatestServer

// Previous builds the version from which an upgrade to the given build starts. For nats-server it
// is the release PreviousServer. For the daemon it is the last release, from git's history. Without that history
// this source tree stands in, with PreviousEmbedded and a version of its own. See [File] for a deployed program.
func Previous(ctx context.Context, of cluster.Build, o Options) (cluster.Build, error) {
	if of.Kind != cluster.Membershipd {
		if semver.Compare(semver.MajorMinor(of.Version), semver.MajorMinor(PreviousServer)) <= 0 {
			return cluster.Build{}, fmt.Errorf("upgrade %s to %s: %w", PreviousServer, of.Version, ErrNotNewer)
		}
		return Resolve(ctx, string(of.Kind)+"@"+PreviousServer, o)
	}
	b, err := buildDaemonAt(ctx, lastReleaseCommit, of.Embeds, o)
	why := "the build under test is that release"
	if errors.Is(err, errNoHistory) {
		why = errNoHistory.Error()
	} else if err != nil || b.Digest != of.Digest {
		return b, err
	}
	b, err = daemon(ctx, o, " with "+natsPackage+"@"+PreviousEmbedded, variant{kind: "-previous",
		suffix: "+nats-server-" + PreviousEmbedded, server: PreviousEmbedded})
	b.StandsInFor = fmt.Sprintf("the last release (%s): %s", lastReleaseCommit, why)
	return b, err
}

// File returns a program that was built elsewhere, such as the release in production. Its file must
// have the name of its kind.
func File(ctx context.Context, kind cluster.Kind, path string) (cluster.Build, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return cluster.Build{}, fmt.Errorf("find the program: %w", err)
	}
	if filepath.Base(path) != string(kind) {
		return cluster.Build{}, fmt.Errorf("%s is not called %s: the fault agent knows the daemon by that name", path, kind)
	}
	digest, err := Digest(path)
	if err != nil {
		return cluster.Build{}, err
	}
	b := cluster.Build{Kind: kind, Version: "given", Path: path, Digest: digest, Source: path, Race: hasRaceDetector(path)}
	if b.TakesFailoverAfter, err = hasFailoverAfterFlag(b); err != nil {
		return cluster.Build{}, err
	}
	if kind == cluster.NATSServer {
		b.Version, err = versionOf(ctx, path)
	} else if info, err := buildinfo.ReadFile(path); err == nil {
		b.Embeds = serverVersionOf(info)
	}
	return b, err
}

// Agent builds faultd and returns its path.
func Agent(ctx context.Context, o Options) (string, error) { return helper(ctx, agentPackage, o) }

// PowerFS builds the file system for power failures and disk faults, and returns its path. It runs
// on this host.
func PowerFS(ctx context.Context, o Options) (string, error) { return helper(ctx, powerPackage, o) }

// Pause builds the program of the pause container and returns its path.
func Pause(ctx context.Context, o Options) (string, error) { return helper(ctx, pausePackage, o) }

// helper builds for Linux on every host, because helpers run in containers.
func helper(ctx context.Context, pkg string, o Options) (string, error) {
	o.GOOS = "linux"
	return tool(ctx, pkg, o, variant{})
}

// Module builds a command of this tree, such as "./cmd/membershipd", for simulated machines and
// returns the path of the WebAssembly module.
func Module(ctx context.Context, pkg string, o Options) (string, error) {
	o.GOOS = Simulated
	return tool(ctx, pkg, o, variant{})
}

// Tests compiles the tests of a package of this tree for this host, and returns the path.
func Tests(ctx context.Context, pkg string, o Options) (string, error) {
	o.GOOS = ""
	return tool(ctx, pkg, o, variant{test: true})
}

// Ginkgo builds the ginkgo command for this host, and returns the path. "go tool" has other flags, and
// would compile the standard library again.
func Ginkgo(ctx context.Context, o Options) (string, error) {
	o.GOOS = ""
	return tool(ctx, "github.com/onsi/ginkgo/v2/ginkgo", o, variant{})
}

func tool(ctx context.Context, pkg string, o Options, v variant) (string, error) {
	o.Race = false
	b, err := newBuilder(o)
	if err != nil {
		return "", err
	}
	path, _, err := b.own(ctx, pkg, v)
	if err != nil {
		return "", fmt.Errorf("build %s for %s: %w", pkg, o.goos(), err)
	}
	return path, nil
}

// Digest returns "sha256:<hex>" of a file.
func Digest(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("digest a program: %w", err)
	}
	defer func() { _ = f.Close() }() // read-only
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", fmt.Errorf("digest a program: %w", err)
	}
	return "sha256:" + hex.EncodeToString(h.Sum(nil)), nil
}

// FindSource returns the root of the source tree around dir.
func FindSource(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("find the source tree: %w", err)
	}
	for ; !isSource(dir); dir = filepath.Dir(dir) {
		if dir == filepath.Dir(dir) {
			return "", ErrNoSource
		}
	}
	return dir, nil
}

func isSource(dir string) bool { return moduleIn(dir) == module }

// moduleIn returns the path of the module in a folder, or "".
func moduleIn(dir string) string {
	b, _ := os.ReadFile(filepath.Join(dir, "go.mod")) // a folder without one has no module
	return modfile.ModulePath(b)
}
