package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/sut/cluster/process"
)

// syncRounds is the default of --rounds with --sync. Fewer rounds give no 95% confidence interval.
const syncRounds = 6

const syncHelp = `--sync measures the cost of syncing every write (Linux only). It compares membershipd with nats-server
at sync_interval always and at the default of 2m, and with the limit of the disk that holds TMPDIR.
It prints a Markdown table for each --sync-delay; a delay other than 0 needs strace. The default is
six rounds. The rows use 64 clients and three replicas, unless they say otherwise:
`

func (f *benchFlags) addSyncFlags(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.BoolVar(&f.sync, "sync", false, "measure the cost of syncing every write, on a fast and a slow disk")
	fl.DurationSliceVar(&f.syncs.Delays, "sync-delay", []time.Duration{0, 2 * time.Millisecond},
		"extra `times` that --sync adds to each fsync to imitate a slow disk; one table for each")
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
