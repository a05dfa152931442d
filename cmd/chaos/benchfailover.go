package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/bench"
	"github.com/unibus/unibus/sut/cluster/process"
)

// This file implements 'chaos bench --failover', and the validation of the flags that all modes of 'chaos bench'
// share.

// failoverRounds is the default of --rounds with --failover.
const failoverRounds = 9

const failoverHelp = `--failover measures the time from a failure to the next acknowledged write, in a cluster of three
processes. It compares membershipd with nats-server and with the etcd in PATH. membershipd is measured
twice: with its defaults, and with its shortest failover setting. A Go client on a surviving node
starts a write every 5 ms; after half a second, the interval is 1% of the elapsed time. The default
is nine rounds. The rows measure the time:
  killed  after the leader is killed
  frozen  after the leader is paused with SIGSTOP
  quorum  after a second node starts, when only one node has run for ten seconds
  groups  after a node is killed, until all --groups streams have a leader; also counts the Raft terms
          (at most three rounds; not measured for etcd or the shortest failover setting)`

func (f *benchFlags) addFailoverFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.failover, "failover", false, "measure the time from the loss of a leader to the next write")
	cmd.Flags().IntVar(&f.failovers.Groups, "groups", 1000, "number of streams in the \"groups\" row of --failover")
	for _, other := range []string{"only", "list", "window", "backend", "simulation", "explore", "runs", "recording",
		"at-size", "scale", "replicas", "idle-for"} {
		cmd.MarkFlagsMutuallyExclusive("failover", other)
	}
}

// check validates the flags before anything is built, and applies the defaults of the selected mode.
func (f *benchFlags) check(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	switch {
	case !f.failover && changed("groups"):
		return errors.New("--groups needs --failover")
	case f.sync:
		return f.checkSync(cmd)
	case changed("sync-delay"):
		return errors.New("--sync-delay needs --sync")
	case !f.failover && !f.atSize && changed("rows"):
		return errors.New("--rows needs --at-size, --failover or --sync")
	case !f.failover: // --at-size, or the default mode
		return f.checkSizes(cmd)
	}
	// The rest applies only to --failover, whose settings are in f.failovers.
	if !changed("rounds") {
		f.opts.Rounds = failoverRounds
	}
	f.run.Backend = process.Name    // bench.Failover needs the nodes to be child processes
	f.failovers.Rows = f.sizes.Rows // all modes share --rows, which is parsed into the settings of --at-size
	return f.failovers.Check()
}

// benchFailover runs 'chaos bench --failover'. After an error or Ctrl-C it still prints the rows measured so far.
func benchFailover(ctx context.Context, f *benchFlags, out io.Writer) error {
	rows, err := bench.Failover(ctx, f.opts, f.failovers)
	if len(rows) == 0 {
		return err
	}
	if f.run.JSON {
		return errors.Join(err, json.NewEncoder(out).Encode(rows))
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Write errors are reported by Flush.
	_, _ = fmt.Fprint(t, "\nROW\tSYSTEM\tROUNDS\tMEDIAN\tP99\tMAX\tUNIT\n")
	for _, r := range rows {
		figures := fmt.Sprintf("%.3f\t%.3f\t%.3f\t%s", r.Spread.Median, r.Spread.P99, r.Spread.Max, r.Unit)
		if r.NotMeasured != "" {
			figures = "-\t-\t-\tnot measured: " + r.NotMeasured
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%d\t%s\n", r.Name, r.System, r.Spread.N, figures)
	}
	_, _ = fmt.Fprintln(t, "\nWith fewer than 100 rounds the 99th percentile is the maximum.")
	return errors.Join(err, t.Flush())
}
