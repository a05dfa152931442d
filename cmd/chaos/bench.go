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
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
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
		Use: "bench", Short: "Benchmark membershipd against plain nats-server",
		Args: cobra.NoArgs,
		Long: `bench compares membershipd with plain nats-server of the same version. By default it measures the
throughput of each load (see --list) on both servers in turn, on new clusters with TLS 1.3 and
sync_interval always. It prints the ratio of the two rates with its 95% confidence interval. Compare
the ratios, because the rates depend on the machine and on what else it is running.

--at-size measures large installations (Linux only). Select its rows with --rows:
  start    starting a node with a large store
  scrub    the background verification of the store
  compare  the background comparison of replicas
  backup   making a backup
  verify   verifying a backup
  access   validating an access file with many users
  audit    the delay until a change appears in the audit trail
  idle     nodes with many empty streams
  jobs     a work queue with many jobs
  pending  many unacknowledged deliveries
  streams  many streams that are in use
At --scale 1 the store has 2 GB, and there are 10,000 users or jobs, and 30 empty or 100 used streams.
Scale 10 needs 34 GB in TMPDIR. nats-server lacks some of these features, so each row says what it is
compared with. The rows start, backup, jobs and pending show the median of --rounds measurements. The
column AIM has the highest acceptable ratio; exceeding it does not change the exit code.

--simulation compares how long scenarios take on real clusters and in the simulation, where they
perform fewer operations. It then prints how many runs 'chaos explore' completes per minute of CPU
time. --explore measures only that rate, and can print it as JSON.

--recording measures the overhead of the proxy that records an application's traffic, compared with
a direct connection.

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
	fl.StringSliceVar(&f.opts.Only, "only", nil, "loads to measure, comma separated (default all; see --list)")
	fl.BoolVar(&f.list, "list", false, "list the loads and exit")
	fl.IntVar(&f.opts.Rounds, "rounds", 8,
		"number of measurements of each server; a 95% confidence interval needs at least six")
	fl.Var(spelling.Flag(&f.opts.Window, time.Second), "window", "duration of one measurement")
	fl.BoolVar(&f.simulation, "simulation", false, "compare the duration of scenarios on real and simulated clusters")
	fl.BoolVar(&f.explore, "explore", false, "measure only how many runs 'chaos explore' completes per CPU minute")
	fl.BoolVar(&f.recording, "recording", false, "measure the overhead of recording an application's traffic")
	fl.IntVar(&f.runs, "runs", 200, "number of 'chaos explore' runs on each server, for --simulation and --explore")
	fl.StringVar(&f.run.Backend, "backend", "auto", "where the clusters run: docker, process or auto")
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
	_, _ = fmt.Fprint(t, "\nEXPLORED\tMIX\tRUNS\tCPU TIME\tRUNS PER CPU MINUTE\n")
	for _, r := range rows {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%d\t%.1f s\t%.0f\n", r.Server, r.Mix, r.Runs, r.Seconds, r.PerMinute)
	}
	return t.Flush()
}
