package workaround

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/release"
)

// AllFixesVersion is the first nats-server version that has all the fixes listed in unguarded.
const AllFixesVersion = release.AllFixes

// unguarded lists nats-server bugs that have no workaround, grouped by the version that fixes them.
var unguarded = []struct {
	fixedIn string
	bugs    []string
}{{AllFixesVersion, []string{
	"New block files and directories are not synced, even with `--sync always`.",
	"The snapshot for a scale-up can lack entries that are still in the Raft log.",
	"A late removal of a consumer can delete its successor of the same name.",
	"A Raft member can start with a lower term than its own snapshot has.",
	"A consumer replica that has just lost leadership ignores the new leader's snapshot.",
	"A consumer state update can stay unwritten if it races with another write.",
	"A failed read is treated as a lack of interest, so a needed message or a schedule can be removed.",
	"Truncating a store loses the tombstones after the truncation point.",
	"Only part of an atomic batch is stored if concurrent writes take the account to its limit.",
	"A repeating schedule forgets after a crash that it has fired.",
	"Lowering `max_ack_pending` drops deliveries that are not yet committed.",
	"A message for a leaf node is dropped if one of its subscriptions ends at that moment.",
	"Security: a leaf node can repeat `INFO` before it authenticates, and choose the account name in request headers.",
	"Security: corrupted consumer state, for example in a backup, can exhaust memory or cause a panic.",
}}}

// UnguardedBugs describes the bugs of the embedded server that a later release fixes, and that no workaround prevents.
func UnguardedBugs() []string { return unguardedBugsIn(server.VERSION) }

func unguardedBugsIn(version string) (bugs []string) {
	for _, fixed := range unguarded {
		if versionBefore(version, fixed.fixedIn) {
			bugs = append(bugs, fixed.bugs...)
		}
	}
	return bugs
}
