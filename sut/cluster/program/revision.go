package program

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/internal/pins"
)

// lastRelease is the newest commit in the table of CHANGELOG.md. Users name it by the alias.
const lastRelease, lastReleaseAlias = "77cd8d2a", "last-release"

// LastRelease names the daemon of the last release, for [Resolve].
const LastRelease = string(cluster.Membershipd) + "@" + lastReleaseAlias

// ownRevision matches the commits of this project.
var ownRevision = regexp.MustCompile(`^([0-9a-f]{7,64}|` + lastReleaseAlias + `)$`)

var errNoHistory = errors.New("no git history with that commit is available")

func withoutAlias(revision string) string {
	if revision == lastReleaseAlias {
		return lastRelease
	}
	return revision
}

// daemonAt builds the daemon of a revision, which has its own entry in the cache. It embeds the newest server that
// the revision has pinned, up to maxServer. With "" it chooses as for any tree.
func daemonAt(ctx context.Context, revision, maxServer string, o Options) (cluster.Build, error) {
	const entry = "-at-"
	revision = withoutAlias(revision)
	b, err := newBuilder(o)
	if err != nil {
		return cluster.Build{}, err
	}
	tree, err := os.MkdirTemp(b.Cache, ".build-")
	if err != nil {
		return cluster.Build{}, fmt.Errorf("create a folder for the source: %w", err)
	}
	defer func() { _ = os.RemoveAll(tree) }() // not needed again
	if err := Checkout(ctx, revision, tree, o); err != nil {
		return cluster.Build{}, fmt.Errorf("%w: %w", errNoHistory, err)
	}
	all, err := pins.All(tree)
	if err != nil {
		return cluster.Build{}, err
	}
	v := variant{kind: entry + revision}
	for _, pin := range all {
		if semver.Compare(pin.Version, maxServer) <= 0 {
			v.server = pin.Version
		}
	}
	b.prune(string(cluster.Membershipd) + entry)
	o.Source = tree
	built, err := daemon(ctx, o, "@"+revision, v)
	built.Source = string(cluster.Membershipd) + "@" + revision
	return built, err
}
