package workaround

import (
	"github.com/nats-io/nats-server/v2/server"
)

// AllFixesVersion is the first nats-server version that has all the fixes listed in unguarded.
const AllFixesVersion = "2.15.4"

// unguarded lists nats-server bugs that have no workaround, grouped by the version that fixes them.
var unguarded = []struct {
	fixedIn string
	bugs    []string
}{{AllFixesVersion, []string{
	"New block files and directories are not synced, even with `--sync always`.",
	"The snapshot for a scale-up can lack entries that are still in the Raft log.",
	"A late removal of a consumer can delete its successor of the same name.",
	"A Raft member can start with a term below that of its own snapshot.",
	"A consumer that has just lost the lead ignores the snapshot of its new leader.",
	"An update of a consumer's state can stay unwritten if it meets another write.",
	"A failed read counts as no interest, so a needed message or a schedule can be removed.",
	"Cutting a store back loses the tombstones behind the cut.",
	"A part of an atomic batch is stored when other writes take the account to its limit meanwhile.",
	"A repeating schedule forgets after a crash that it has fired.",
	"Lowering `max_ack_pending` drops deliveries that await their commit.",
	"A message for a leaf node is dropped if one of its subscriptions ends in that moment.",
	"Security: a leaf node can repeat `INFO` before it logs in, and choose the account name in headers of requests.",
	"Security: a damaged state of a consumer, as in a backup, can exhaust the memory or cause a panic.",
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
