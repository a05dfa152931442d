package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// compareRounds is how many runs of each build 'chaos compare' makes. Eight are enough to notice a
// build that takes 1.4 times as long, but not to tell that two are equal.
const compareRounds = 32

func compareCmd() *cobra.Command {
	f := newOptions()
	f.SUT = string(cluster.Membershipd) // for the checks; arguments replace it
	rounds := 0
	cmd := &cobra.Command{
		Use: "compare BEFORE AFTER [SCENARIO...]", Short: "Compare the recovery times of two builds",
		Args: cobra.MinimumNArgs(2),
		Long: `compare runs two builds in turn, --rounds times each, and compares how long their clusters take to
start and to recover from faults. For each of these times it prints the ratio of AFTER to BEFORE, with
its 95% confidence interval. The last line has the verdict: slower, not slower, or not enough data.

BEFORE and AFTER can each be:
  membershipd             built from this source tree, including uncommitted changes
  membershipd@COMMIT      built from a commit, a branch or a tag
  a source tree           membershipd built from another folder
  a binary                a file named membershipd; needs --backend docker or process
  nats-server@VERSION     a release of nats-server
  a folder with runs      written by 'chaos run --out', 'chaos soak --out' or an earlier comparison

If one build is membershipd 0.6.0 or older, the other build runs with --failover-after 700ms to match
it. No setting is changed for a comparison with a folder of runs.

By default the clusters are simulated and run in virtual time, so the results depend neither on the
load of this machine nor on the speed of the code. --backend docker measures real time, and takes
about ten times as long.

Exit codes: 0 not slower, 1 slower, 2 bad input, 3 not enough data.`,
		Example: `  chaos compare membershipd@main membershipd             is my change slower?
  chaos compare nats-server@v2.14.9 nats-server@v2.15.3
  chaos compare membershipd@v1.4 membershipd partition-one-way cold-start
  chaos compare proofs-1.4 proofs-1.5`,
		RunE: func(cmd *cobra.Command, args []string) error {
			f.Scenarios = scenarios.Compared
			if len(args) > 2 {
				f.Scenarios = strings.Join(args[2:], ",")
			}
			if err := f.Check(); err != nil {
				return err
			}
			c := comparison{flags: f, rounds: rounds, out: printable(cmd.OutOrStdout()), progress: cmd.ErrOrStderr()}
			return c.run(cmd.Context(), args[:2])
		},
	}
	fl := cmd.Flags()
	fl.IntVar(&rounds, "rounds", compareRounds, "number of runs of each build")
	fl.Uint64Var(&f.Seed, "seed", 0, "seed of the first round; later rounds count up from it (default a new one)")
	fl.StringVar(&f.Backend, "backend", inside.Name, "where the clusters run: simulation, docker or process")
	fl.IntVar(&f.Procs, "procs", runner.DefaultProcs, "maximum number of simulated clusters to run in parallel; real "+
		"clusters run one at a time")
	fl.StringVar(&f.Sync, "sync", "", "sync policy of JetStream: always (default) or an interval such as 2m")
	fl.StringVar(&f.Out, "out", "proofs/compared", "folder for the timings, and for the proofs of runs that do not pass")
	fl.BoolVar(&f.JSON, "json", false, "print the result as JSON")
	cmd.PreRun = func(*cobra.Command, []string) { f.Seeded = fl.Changed("seed") }
	return cmd
}

// comparison compares two sides.
type comparison struct {
	flags         *runner.Options
	rounds        int
	out, progress io.Writer
}

// side is one of the two things that are compared.
type side struct {
	name    string
	build   string // as in runner.Releases; "" for runs that exist
	out     string // folder for its runs
	samples stats.Samples
}

var sideFolders = [2]string{"before", "after"}

// newSide makes the i-th side of a comparison that writes to out.
func newSide(name, out string, i int) *side {
	return &side{name: name, samples: stats.Samples{}, out: filepath.Join(out, sideFolders[i])}
}

func (c comparison) run(ctx context.Context, args []string) error {
	temp, err := os.MkdirTemp("", "unibus-compare-")
	if err != nil {
		return fmt.Errorf("create a folder for source trees: %w", err)
	}
	defer func() { _ = os.RemoveAll(temp) }() // not needed again
	var sides, builds []*side
	for i, name := range args {
		s := newSide(name, c.flags.Out, i)
		if err := c.find(ctx, s, filepath.Join(temp, fmt.Sprint(i))); err != nil {
			return err
		}
		sides = append(sides, s)
		if s.build != "" {
			builds = append(builds, s)
		}
	}
	if len(builds) > 0 {
		if err := runner.WithLock(c.flags.Out, func() error { return c.inTurn(ctx, builds) }); err != nil {
			return err
		}
	}
	return c.print(stats.Compare(sides[0].samples, sides[1].samples))
}

// find finds out what an argument names. The source of a commit goes to a new folder.
func (c comparison) find(ctx context.Context, s *side, folder string) error {
	commit, ofCommit := strings.CutPrefix(s.name, string(cluster.Membershipd)+"@")
	info, err := os.Stat(s.name)
	_, _, unknown := program.Parse(s.name)
	switch s.build = s.name; {
	case err == nil && info.IsDir() && unknown != nil:
		s.build = ""
		s.samples, err = outdir.ReadSamples(s.name)
		return err
	case ofCommit:
		s.build = folder
		return program.Checkout(ctx, commit, folder, program.Options{})
	case unknown != nil:
		return fmt.Errorf("%s is neither a folder with runs nor a build: %w", s.name, unknown)
	}
	return nil
}

// turn is a run of every scenario on one build.
type turn struct {
	*side
	round int
}

func (c comparison) prepare(ctx context.Context, builds []*side) (*runner.Releases, error) {
	var names []string
	for _, s := range builds {
		names = append(names, s.build)
	}
	releases := &runner.Releases{Options: *c.flags, Log: c.progress}
	err := releases.PrepareAlike(ctx, names...)
	if ctx.Err() != nil {
		err = reports.StatusInconclusive.Errorf("interrupted")
	}
	return releases, err
}

// inTurn runs the builds with one seed after the other. They take turns at being first, so that
// changes on this machine affect both alike.
func (c comparison) inTurn(ctx context.Context, builds []*side) error {
	if c.rounds < 1 {
		return fmt.Errorf("--rounds is %d; it must be at least 1", c.rounds)
	}
	list, err := scenarios.Select(scenarios.All(), c.flags.Scenarios, false)
	if err != nil {
		return err
	}
	releases, err := c.prepare(ctx, builds)
	if err != nil {
		return err
	}
	var turns []turn
	for i := range c.rounds {
		for k := range builds {
			turns = append(turns, turn{builds[(i+k)%len(builds)], i})
		}
	}
	atOnce := 1
	if runner.Simulated(c.flags.Backend) {
		atOnce = min(c.flags.Procs, runtime.GOMAXPROCS(0))
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	note := runner.Notes(c.progress)
	err = runner.Parallel(running, atOnce, turns, func(t turn) error {
		seed := c.flags.Seed + uint64(t.round)
		proofs, err := t.run(running, releases, list, seed, c.flags.Sync)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case running.Err() != nil:
			return nil
		case err != nil: // the next round would end in the same way
			stop()
			return fmt.Errorf("run %s: %w", t.name, err)
		}
		for _, p := range proofs {
			t.samples.Add(p.Evidence.Name(), p.Timings())
			why := ""
			if p.Status != reports.StatusPass {
				why = p.Why
			}
			note("round %d of %d  %-24s %-12s %-12s %s", t.round+1, c.rounds, t.name, p.Evidence.Name(), p.Status, why)
		}
		return nil
	})
	if err == nil && ctx.Err() != nil {
		return reports.StatusInconclusive.Errorf("interrupted")
	}
	return err
}

// run runs the scenarios with one seed. It keeps the timings, and the bundles if one does not pass.
func (t turn) run(ctx context.Context, r *runner.Releases, list []engine.Scenario, seed uint64, sync string) (
	proofs []reports.Proof, err error) {
	dir, passed := filepath.Join(t.out, fmt.Sprintf("round-%d", seed)), true
	for _, sc := range list {
		p, err := r.Run(ctx, t.build, sc, seed, sync, dir)
		if err != nil {
			return nil, err
		}
		proofs, passed = append(proofs, p), passed && p.Status == reports.StatusPass
	}
	if err := outdir.WriteIndex(dir, reports.RunInfo{Seed: seed}); err != nil || !passed {
		return proofs, err
	}
	return proofs, runner.KeepIndex(dir)
}

func (c comparison) print(rows []stats.Comparison) error {
	verdict := stats.Worst(rows)
	if c.flags.JSON {
		if err := printJSON(c.out, map[string]any{"verdict": verdict, "timings": rows}); err != nil {
			return err
		}
	} else {
		tw := tabwriter.NewWriter(c.out, 0, 2, 2, ' ', 0)
		_, _ = fmt.Fprintln(tw, "VERDICT\tSCENARIO\tTIME\tBEFORE\tAFTER\tRATIO\t95 % INTERVAL\tRUNS")
		for _, r := range rows {
			interval := "-"
			if r.Ratio.Level > 0 {
				interval = fmt.Sprintf("%.2f to %.2f", r.Ratio.Low, r.Ratio.High)
			}
			_, _ = fmt.Fprintf(tw, "%s\t%s\t%s\t%.1f s\t%.1f s\t%.2f\t%s\t%d, %d\n", r.Verdict, r.Scenario, r.What, r.Before,
				r.After, r.Ratio.Estimate, interval, r.Runs[0], r.Runs[1])
		}
		_, _ = fmt.Fprintf(tw, "\nverdict: %s\n", verdict)
		if err := tw.Flush(); err != nil {
			return fmt.Errorf("print: %w", err)
		}
	}
	switch verdict {
	case stats.Slower:
		return reports.StatusFail.Errorf("the second build is slower than the first")
	case stats.NotEnoughData:
		return reports.StatusInconclusive.Errorf("not enough data: raise --rounds, or collect more runs with 'chaos soak'")
	}
	return nil
}
