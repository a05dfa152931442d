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

// embeddedIn returns the server in a name such as "membershipd+v2.15.4" or "membershipd+newest", or "".
func embeddedIn(name string) string {
	server, ok := strings.CutPrefix(name, string(cluster.Membershipd)+"+")
	if !ok || server != pins.Newest && !natsVersion.MatchString(server) {
		return ""
	}
	return server
}

// linkedServer is the release of nats-server with which this program was built.
func linkedServer() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return cmp.Or(serverOf(info), LatestServer)
	}
	return LatestServer
}

// serverOf returns the release of nats-server in a program, or "".
func serverOf(info *debug.BuildInfo) string {
	for _, m := range info.Deps {
		if m.Path == natsPackage {
			return m.Version
		}
	}
	return ""
}

// choose selects the nats-server for builds of a tree. Without a name it is the choice of make, or else the
// server of this program. A tree that lacks that pin, such as an earlier commit, keeps the server in its go.mod.
func (b *builder) choose(tree, name string) (err error) {
	b.pin, err = pins.Find(tree, cmp.Or(name, os.Getenv(pins.EnvVar), linkedServer()))
	if name == "" && errors.Is(err, pins.ErrNotPinned) {
		b.pin, err = pins.Default(tree)
	}
	return err
}

// moduleOf returns the folder with the go.mod and go.sum that build a tree with the chosen server.
func (b *builder) moduleOf(tree string) (string, error) {
	if !b.pin.HasChanges() {
		return tree, nil
	}
	return b.pin.WriteModFiles(b.Cache)
}

// buildOwn builds a package of a tree with the chosen server.
func (b *builder) buildOwn(ctx context.Context, tree, out, pkg string, v variant, ldflags string) error {
	dir, err := b.moduleOf(tree)
	if err != nil {
		return err
	}
	return b.build(ctx, tree, out, pkg, v, ldflags, "-modfile="+filepath.Join(dir, "go.mod"))
}

// treeWith returns this tree if it can embed a release of nats-server, and chooses that release. The plain
// server then has the daemon's checksums, Go and compiled packages. Otherwise it returns "".
func (b *builder) treeWith(ctx context.Context, version string) string {
	tree, err := b.source(ctx)
	if err != nil {
		return ""
	}
	if err := b.choose(tree, version); err != nil {
		return ""
	}
	return tree
}

// pinned is a part of the names in the cache.
func (b *builder) pinned() string {
	if !b.pin.HasChanges() {
		return ""
	}
	return "-nats-" + b.pin.Version
}

// forcedGo is a part of the names in the cache, if a pin or GOTOOLCHAIN selects the Go release.
func (b *builder) forcedGo() string {
	if name := cmp.Or(b.pin.Toolchain(), os.Getenv("GOTOOLCHAIN")); strings.HasPrefix(name, "go1") {
		return "-" + name
	}
	return ""
}
