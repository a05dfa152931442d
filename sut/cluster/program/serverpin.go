package program

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/pins"
)

// This file selects the nats-server release that a membershipd build embeds. The default is the release in go.mod.
// A source tree can also pin other releases, each with its own module requirements: see package pins.
//
// The builder, which runs the go command, holds the selected release in b.pin. It uses the release's go.mod through
// -modfile, so that the source tree is not modified, and keeps each release's binaries apart in its cache.

// embeddedServerIn returns the part after the plus sign in a build name such as "membershipd+v2.15.4" or
// "membershipd+newest". It returns "" for any other name.
func embeddedServerIn(name string) string {
	server, ok := strings.CutPrefix(name, string(cluster.Membershipd)+"+")
	if !ok || server != pins.Newest && !natsVersion.MatchString(server) {
		return ""
	}
	return server
}

// linkedServerVersion returns the nats-server release that the running binary was built with, or LatestServer if its
// build information does not say.
func linkedServerVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return cmp.Or(serverVersionOf(info), LatestServer)
	}
	return LatestServer
}

// serverVersionOf returns the nats-server release in a binary's build information, or "" if there is none.
func serverVersionOf(info *debug.BuildInfo) string {
	for _, m := range info.Deps {
		if m.Path == natsPackage {
			return m.Version
		}
	}
	return ""
}

// selectServer sets b.pin to the named nats-server release of a source tree. If name is empty, it uses the release
// in the environment variable pins.EnvVar, which make sets, or else the release of the running binary. If the
// tree does not pin that default, as an earlier commit may not, it uses the release in the tree's go.mod.
func (b *builder) selectServer(tree, name string) (err error) {
	b.pin, err = pins.Find(tree, cmp.Or(name, os.Getenv(pins.EnvVar), linkedServerVersion()))
	if name == "" && errors.Is(err, pins.ErrNotPinned) {
		b.pin, err = pins.Default(tree)
	}
	return err
}

// moduleDir returns the directory with the go.mod and go.sum that build a tree with the selected nats-server.
func (b *builder) moduleDir(tree string) (string, error) {
	if !b.pin.HasChanges() { // it is the release in the tree's own go.mod
		return tree, nil
	}
	return b.pin.WriteModFiles(b.Cache) // writes the two files into the cache
}

// buildInTree builds a package in one of this project's source trees, with the selected nats-server.
func (b *builder) buildInTree(ctx context.Context, tree, out, pkg string, v variant, ldflags string) error {
	dir, err := b.moduleDir(tree)
	if err != nil {
		return err
	}
	return b.build(ctx, tree, out, pkg, v, ldflags, "-modfile="+filepath.Join(dir, "go.mod"))
}

// selectPinnedTree returns this project's source tree if it pins the given nats-server release, and selects that
// release. Otherwise it returns "". Building plain nats-server in that tree gives it the same checksums, Go
// toolchain and compiled packages as membershipd.
func (b *builder) selectPinnedTree(ctx context.Context, version string) string {
	tree, err := b.sourceTree(ctx)
	if err != nil {
		return ""
	}
	if err := b.selectServer(tree, version); err != nil {
		return ""
	}
	return tree
}

// pinSuffix returns the part of a cache entry's name that identifies the selected nats-server. It is "" for the
// release in go.mod.
func (b *builder) pinSuffix() string {
	if !b.pin.HasChanges() {
		return ""
	}
	return "-nats-" + b.pin.Version
}

// toolchainSuffix returns the part of a cache entry's name that identifies the Go release, if the pin or
// GOTOOLCHAIN forces one.
func (b *builder) toolchainSuffix() string {
	// Values such as "auto" and "local" do not name a release.
	if name := cmp.Or(b.pin.Toolchain(), os.Getenv("GOTOOLCHAIN")); strings.HasPrefix(name, "go1") {
		return "-" + name
	}
	return ""
}
