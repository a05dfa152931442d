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

// This file builds membershipd from an earlier commit, for build names such as "membershipd@last-release". A
// commit's source tree pins one or more nats-server releases that membershipd can embed; see package pins.

// lastReleaseCommit is the newest commit in the release table of CHANGELOG.md. Users refer to it as lastReleaseAlias.
const lastReleaseCommit, lastReleaseAlias = "edd52e42", "last-release"

// LastRelease is the build name of the last membershipd release, for [Resolve].
const LastRelease = string(cluster.Membershipd) + "@" + lastReleaseAlias

// revisionPattern matches the revisions allowed in "membershipd@REVISION": a commit hash or lastReleaseAlias.
var revisionPattern = regexp.MustCompile(`^([0-9a-f]{7,64}|` + lastReleaseAlias + `)$`)

var errNoHistory = errors.New("no git history with that commit is available")

func resolveAlias(revision string) string {
	if revision == lastReleaseAlias {
		return lastReleaseCommit
	}
	return revision
}

// buildDaemonAt builds membershipd at a git revision, in a cache entry for that revision. The build embeds the newest
// nats-server release that the revision pins, up to maxServer. If maxServer is "", selectServer's default applies.
func buildDaemonAt(ctx context.Context, revision, maxServer string, o Options) (cluster.Build, error) {
	const entry = "-at-" // cache entries are named membershipd-at-REVISION...
	revision = resolveAlias(revision)
	b, err := newBuilder(o)
	if err != nil {
		return cluster.Build{}, err
	}
	tree, err := os.MkdirTemp(b.Cache, ".build-")
	if err != nil {
		return cluster.Build{}, fmt.Errorf("create a folder for the source: %w", err)
	}
	defer func() { _ = os.RemoveAll(tree) }() // temporary
	if err := Checkout(ctx, revision, tree, o); err != nil {
		return cluster.Build{}, fmt.Errorf("%w: %w", errNoHistory, err)
	}
	pinned, err := pins.All(tree)
	if err != nil {
		return cluster.Build{}, err
	}
	v := variant{kind: entry + revision}
	// The pins are sorted oldest first. semver orders "" before every version, so then none matches.
	for _, pin := range pinned {
		if semver.Compare(pin.Version, maxServer) <= 0 {
			v.server = pin.Version
		}
	}
	b.prune(string(cluster.Membershipd) + entry) // removes builds of revisions that have long been unused
	o.Source = tree
	built, err := daemon(ctx, o, "@"+revision, v)
	built.Source = string(cluster.Membershipd) + "@" + revision // not the tree, which is about to be removed
	return built, err
}
