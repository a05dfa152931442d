package membershipd

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// foreignShown limits the streams that an error names.
const foreignShown = 50

// checkForeignStore refuses a data directory with the store of a plain nats-server. The embedded
// server would ignore the streams of unknown accounts, and delete those of known accounts that the
// cluster does not list. It changes nothing.
//
// A node that has already run beside such streams has data of its own, and starts with a warning.
func checkForeignStore(c Config) error {
	found, clustered := foreignStreams(c.DataDir)
	if len(found) == 0 && !clustered {
		return nil
	}
	what := nameForeign(found)
	const advice = `start nats-server on it again and save each stream with "nats stream backup", ` +
		`then load them into this cluster with "nats stream restore"`
	_, unclaimed := readOwner(c.DataDir)
	if fresh, err := storeIsNew(c.DataDir); unclaimed == nil && err == nil && (!fresh || exchanging(c.DataDir)) {
		if len(found) > 0 {
			c.logger().Error("the data directory also holds a store of a plain nats-server, which this node does not serve",
				"with", what, "advice", "move that store away, "+advice)
		}
		return nil
	}
	return fmt.Errorf("%w: %s holds a store that membershipd cannot serve, with %s; nothing was changed; give "+
		"--data-dir an empty directory; to keep the data of a plain nats-server, %s", ErrConfig, c.DataDir, what, advice)
}

func nameForeign(found []string) string {
	if len(found) == 0 {
		return "no stream on this node's disk"
	}
	what := "the streams " + strings.Join(found[:min(len(found), foreignShown)], ", ")
	if more := len(found) - foreignShown; more > 0 {
		what += fmt.Sprintf(" and %d more", more)
	}
	return what
}

// foreignStreams returns the streams in a data directory that the node would not serve, as
// ACCOUNT/NAME. clustered reports a meta group that is not the node's.
func foreignStreams(dataDir string) (found []string, clustered bool) {
	dir := os.DirFS(dataDir)
	glob := func(parts ...string) []string {
		matches, _ := fs.Glob(dir, path.Join(parts...)) // the patterns are well-formed
		return matches
	}
	// A store that was restored to a new host has no identityFile yet.
	own := len(slices.Concat(glob(identityFile), glob(diskprobe.File),
		glob(storeFolder, streams.AccountControl, "streams", "*UNIBUS*"))) > 0
	// nats-server appends "jetstream" to its store_dir, so the accounts can be a level higher or
	// lower.
	for _, base := range []string{".", storeFolder, path.Join(storeFolder, storeFolder)} {
		foreign := func(meta string, accounts ...string) (name string, is bool) {
			parts := strings.Split(meta, "/")
			account := parts[len(parts)-4]
			return account + "/" + parts[len(parts)-2], !own || base != storeFolder || !slices.Contains(accounts, account)
		}
		for _, meta := range glob(base, "*", "streams", "*", "meta.inf") {
			if name, is := foreign(meta, streams.AccountControl, streams.AccountBus); is {
				found = append(found, printable(name))
			}
		}
		for _, meta := range glob(base, "*", "_js_", streams.MetaGroup, "meta.inf") {
			_, is := foreign(meta, streams.AccountSystem)
			clustered = clustered || is
		}
	}
	return found, clustered
}
