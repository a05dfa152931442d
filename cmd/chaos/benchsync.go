package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/cluster/process"
)

// syncRounds is the default of --rounds with --sync.
const syncRounds = 3

const syncHelp = `With --sync it compares membershipd with nats-server at sync always and at its default of 2m, and with
the limit of the disk in TMPDIR. It does so once for each --sync-delay; a delay needs strace. It makes
three rounds unless --rounds is given, and prints Markdown. Linux only. Unless they say otherwise,
the rows have 64 clients and three replicas:
`

func (f *benchFlags) addSyncFlags(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.BoolVar(&f.sync, "sync", false, "measure what it costs to sync every write, on a fast and a slow disk")
	fl.DurationSliceVar(&f.syncs.Delays, "sync-delay", []time.Duration{0, 2 * time.Millisecond},
		"`times` that --sync adds to each fsync, a table for each")
	fl.Lookup("sync-delay").DefValue = "0,2ms"
	for _, other := range []string{"only", "list", "backend", "simulation", "explore", "runs", "recording",
		"at-size", "scale", "replicas", "idle-for", "failover"} {
		cmd.MarkFlagsMutuallyExclusive("sync", other)
	}
}

// checkSync applies the defaults of --sync and validates its flags.
func (f *benchFlags) checkSync(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("rounds") {
		f.opts.Rounds = syncRounds
	}
	f.run.Backend = process.Name
	f.syncs.Rows = f.sizes.Rows // all modes share --rows
	return f.syncs.Check()
}
