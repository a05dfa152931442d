package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/bench"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

// benchFlags are those of 'chaos bench'.
type benchFlags struct {
	run        runner.Options
	opts       bench.Options
	list       bool
	simulation bool
	explore    bool
	recording  bool
	runs       int
	repeats    int
	atSize     bool
	sizes      bench.Sizes
	failover   bool
	failovers  bench.Failovers
	sync       bool
	syncs      bench.Syncs
}

func benchCmd() *cobra.Command {
	f := &benchFlags{run: *newOptions()}
	cmd := &cobra.Command{
		Use: "bench", Short: "Compare the throughput of membershipd with that of plain nats-server",
		Args: cobra.NoArgs,
		Long: `bench measures membershipd and plain nats-server of the same version in turn, each on new clusters
with TLS 1.3 and sync always. Each ratio has its 95 % interval. Rates depend on the machine and its
load, so compare the ratios.

With --at-size it measures a start, the scrub, a backup and its verify, an access file, the audit
trail, idle nodes, a work queue (jobs), unacknowledged deliveries (pending) and many used streams.
Scale 1 is a store of 2 GB, 10,000 users or jobs, and 30 empty or 100 used streams. Scale 10 needs 34 GB
in TMPDIR. Each row names its baseline, because nats-server lacks some of these. Starts, backups, jobs
and pending are the median of --rounds. A missed aim does not change the exit code. Linux only.

With --simulation it compares how long scenarios take on real clusters and on simulated machines. The
simulation does fewer operations. It then prints how many runs 'chaos explore' does in a processor
minute. --explore measures only that, also as JSON.

With --recording it compares the proxy that records applications with a direct connection.

` + syncHelp + bench.Syncs{}.Help() + "\n\n" + failoverHelp,
		Example: "  chaos bench\n  chaos bench --only request-reply,js-publish-sync --rounds 16\n" +
			"  chaos bench --at-size --rows start,idle --scale 0.1,1\n  chaos bench --simulation\n" +
			"  chaos bench --failover --rows killed,frozen --rounds 100\n" +
			"  chaos bench --sync --rows publish,r1 --sync-delay 0",
		RunE: func(cmd *cobra.Command, _ []string) error {
			out := cmd.OutOrStdout()
			if err := f.check(cmd); err != nil {
				return err
			}
			if f.list {
				t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
				for _, n := range bench.Names() {
					_, _ = fmt.Fprintf(t, "%s\t%s\n", n[0], n[1]) // Flush returns the first error
				}
				return t.Flush()
			}
			if f.runs < 1 {
				return errors.New("--runs must be at least 1")
			}
			if f.explore {
				return benchExploration(cmd.Context(), f, out)
			}
			if f.simulation {
				return benchSimulation(cmd.Context(), f, out)
			}
			return runBench(cmd.Context(), f, out)
		},
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&f.opts.Only, "only", nil, "loads, comma separated (default all; see --list)")
	fl.BoolVar(&f.list, "list", false, "print the loads")
	fl.IntVar(&f.opts.Rounds, "rounds", 8, "pairs of measurements; six are needed for an interval of 95 %")
	fl.Var(spelling.Flag(&f.opts.Window, time.Second), "window", "length of one measurement")
	fl.BoolVar(&f.simulation, "simulation", false, "compare the time of scenarios with the simulation, and no loads")
	fl.BoolVar(&f.explore, "explore", false, "measure only the runs of 'chaos explore' in a processor minute")
	fl.BoolVar(&f.recording, "recording", false, "measure what it costs to record an application's traffic")
	fl.IntVar(&f.runs, "runs", 200, "explored runs of each server, for --simulation and --explore")
	fl.StringVar(&f.run.Backend, "backend", "auto", "docker, process or auto")
	fl.IntVar(&f.repeats, "repeats", 30, "injections of each fault")
	fl.BoolVar(&f.run.JSON, "json", false, "print JSON")
	for _, other := range []string{"only", "simulation", "explore"} {
		cmd.MarkFlagsMutuallyExclusive("recording", other)
	}
	f.addSizeFlags(cmd)
	f.addFailoverFlags(cmd)
	f.addSyncFlags(cmd)
	return cmd
}

func runBench(ctx context.Context, f *benchFlags, out io.Writer) error {
	if f.opts.Rounds < 1 || f.opts.Window <= 0 {
		return errors.New("--rounds must be at least 1, and --window above zero")
	}
	f.run.SUT, f.run.Procs, f.run.Seed = string(cluster.Membershipd), 1, 1
	set, done, err := runner.Open(ctx, &f.run, out)
	if err != nil {
		return err
	}
	defer done()
	f.opts.Backend, f.opts.RunID, f.opts.Membershipd, f.opts.NATSServer = set.Backend, set.RunID, set.Build, set.NATSServer
	f.opts.Note = f.run.Notes(out)
	if f.sync {
		return f.syncs.Run(ctx, f.opts, out, f.run.JSON)
	}
	if f.failover {
		return benchFailover(ctx, f, out)
	}
	if f.atSize {
		return benchAtSize(ctx, f, out)
	}
	if f.recording {
		return benchRecording(ctx, f, out)
	}
	if len(bench.TimedFaults(f.opts.Only...)) > 0 {
		return benchFaults(ctx, f, out)
	}
	rows, err := bench.Run(ctx, f.opts)
	if err != nil {
		return err
	}
	if f.run.JSON {
		return json.NewEncoder(out).Encode(rows)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Flush returns the first error
	_, _ = fmt.Fprintf(t, "\nLOAD\tMEMBERSHIPD\t%s\tRATIO\t95 %% INTERVAL\n", set.NATSServer)
	for _, r := range rows {
		_, _ = fmt.Fprintf(t, "%s\t%.0f/s\t%.0f/s\t%.2f\t%.2f to %.2f\n", r.Load, r.Membershipd.Median, r.NATSServer.Median,
			r.Ratio.Estimate, r.Ratio.Low, r.Ratio.High)
	}
	return t.Flush()
}

func benchRecording(ctx context.Context, f *benchFlags, out io.Writer) error {
	rows, err := bench.Recording(ctx, f.opts)
	if err != nil {
		return err
	}
	if f.run.JSON {
		return json.NewEncoder(out).Encode(rows)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Flush returns the first error
	_, _ = fmt.Fprint(t, "\nLOAD\tRECORDED\tDIRECT\tRATIO\t95 % INTERVAL\tADDED TO EACH\n")
	for _, r := range rows {
		_, _ = fmt.Fprintf(t, "%s\t%.0f/s\t%.0f/s\t%.2f\t%.2f to %.2f\t%.3f ms\n", r.Load, r.Recorded.Median,
			r.Direct.Median, r.Ratio.Estimate, r.Ratio.Low, r.Ratio.High, r.Added().Seconds()*1000)
	}
	return t.Flush()
}

func benchSimulation(ctx context.Context, f *benchFlags, out io.Writer) error {
	f.run.Procs, f.run.Seed = 1, 1
	rows, err := bench.Simulation(ctx, f.run, out)
	if err != nil {
		return err
	}
	if f.run.JSON {
		return json.NewEncoder(out).Encode(rows)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Flush returns the first error
	_, _ = fmt.Fprint(t, "\nSCENARIO\tREAL CLUSTER\tSIMULATION\tRATIO\n")
	for _, r := range rows {
		_, _ = fmt.Fprintf(t, "%s\t%.1f s\t%.1f s\t%.1f\n", r.Scenario, r.Real, r.Simulation, r.Ratio)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return benchExploration(ctx, f, out)
}

func benchExploration(ctx context.Context, f *benchFlags, out io.Writer) error {
	log := out
	if f.run.JSON {
		log = io.Discard
	}
	rows, err := bench.Exploration(ctx, f.runs, log)
	if err != nil {
		return err
	}
	if f.run.JSON {
		return json.NewEncoder(out).Encode(rows)
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	// Flush returns the first error
	_, _ = fmt.Fprint(t, "\nEXPLORED\tMIX\tRUNS\tPROCESSOR TIME\tRUNS A PROCESSOR MINUTE\n")
	for _, r := range rows {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%d\t%.1f s\t%.0f\n", r.Server, r.Mix, r.Runs, r.Seconds, r.PerMinute)
	}
	return t.Flush()
}
