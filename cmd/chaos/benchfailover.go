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

const failoverRounds = 9

const failoverHelp = `With --failover it measures the time until the next acknowledged write, on three processes, beside
nats-server and the etcd in PATH. The daemon runs twice: by default, and with the shortest
failover. A Go client of a survivor begins a write every 5 ms, and after half a second every
hundredth of the time so far. It makes nine rounds unless --rounds is given. Rows:
  killed  from the kill of the leader
  frozen  from SIGSTOP of the leader
  quorum  from the start of a second node, after ten seconds with one
  groups  from the kill of a node until all of --groups streams have a leader, and the Raft terms
          that this took; at most three rounds, without etcd and the shortest failover`

func (f *benchFlags) addFailoverFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.failover, "failover", false, "measure the time from the loss of a leader to the next write")
	cmd.Flags().IntVar(&f.failovers.Groups, "groups", 1000, "streams in the row groups of --failover")
	for _, other := range []string{"only", "list", "window", "backend", "simulation", "explore", "runs", "recording",
		"at-size", "scale", "replicas", "idle-for"} {
		cmd.MarkFlagsMutuallyExclusive("failover", other)
	}
}

// check refuses bad flags before anything is built.
func (f *benchFlags) check(cmd *cobra.Command) error {
	given := cmd.Flags().Changed
	switch {
	case !f.failover && given("groups"):
		return errors.New("--groups needs --failover")
	case f.sync:
		return f.checkSync(cmd)
	case given("sync-delay"):
		return errors.New("--sync-delay needs --sync")
	case !f.failover && !f.atSize && given("rows"):
		return errors.New("--rows needs --at-size, --failover or --sync")
	case !f.failover:
		return f.checkSizes(cmd)
	}
	if !given("rounds") {
		f.opts.Rounds = failoverRounds
	}
	f.run.Backend, f.failovers.Rows = process.Name, f.sizes.Rows
	return f.failovers.Check()
}

// benchFailover prints what was measured, also after an error or Ctrl-C.
func benchFailover(ctx context.Context, f *benchFlags, out io.Writer) error {
	rows, err := bench.Failover(ctx, f.opts, f.failovers)
	if len(rows) == 0 {
		return err
	}
	if f.run.JSON {
		return errors.Join(err, json.NewEncoder(out).Encode(rows))
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Flush returns the first error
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
