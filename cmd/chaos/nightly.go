package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file and the other nightly*.go files implement 'chaos nightly'.
//
// The nightly run fills a matrix of scenarios and builds. Its plan has one column for each build, with the scenarios to
// run and their expected results. The work can be split into shards, each of which writes to OUT/shards/I-of-N. A shard
// runs its part of every column, then compares failover times with the baseline (first shard only), then optionally
// searches for new failures. The report merges the shards and checks the results against the plan.
//
// The baseline is the earlier build that the current build is compared with. A nightly run that passes with --explore
// makes the current build the next baseline, and records that in OUT's file of earlier nightly runs
// ([nightly.History]).
//
// Each run of a scenario leaves a bundle, a directory of evidence whose proof holds the verdicts. The deploy gate
// decides from a column's bundles, by the rules of a policy, whether the build may be deployed.

const (
	shardsFolder = "shards"
	maxPlanBytes = 1 << 20
)

// nightlyRun holds the flags and the state of one invocation of 'chaos nightly'.
type nightlyRun struct {
	opts     *runner.Options
	planFile string
	plan     []nightly.Column
	out      io.Writer

	shard    runner.Shard
	dir      string // output directory of the shard
	resume   bool
	progress nightly.Progress // what --resume needs; saved in dir

	policyFile string
	policy     gate.Policy

	exploreDuration time.Duration // --explore; 0 means no search
	baseline        string        // build that the search and the failover times are compared with
	baselineSource  string        // directory with the baseline's source; "" if it comes from git
}

func nightlyCmd() *cobra.Command {
	n := nightlyRun{opts: newOptions()}
	var report, printPlan bool
	cmd := &cobra.Command{
		Use: "nightly", Short: "Run the nightly matrix, and compare it with the expected results", Args: cobra.NoArgs,
		Long: `nightly runs every scenario on membershipd. It also runs the default scenarios on membershipd with its
oldest supported nats-server, and on several nats-server releases. It then verifies all bundles,
applies the deploy gate, and writes the results to OUT/` + render.MatrixHTML + `.
Keep OUT/` +
			nightly.HistoryFile + ` between runs, so that the report can show what has changed.

The baseline is the earlier build that this build is compared with; at first it is the last release.
The first shard runs 'chaos compare' to check that failover is not slower than on the baseline.
With --explore, nightly also searches for membershipd failures that the baseline does not have, and if
the whole run passes, this build becomes the next baseline. A baseline that is not in git is built
from OUT/` + nightly.SourceFile + `. If that is not possible either, the first lines of output
name the build that is used instead.

--shard runs one part of the work, and writes it to OUT/shards. When all parts are there, --report
merges and checks them.

Exit codes: 0 all results are as expected, 1 a result is not, 2 bad input or shards from different
runs, 3 a scenario or the exploration is inconclusive, or a scenario was not run although the plan
does not skip it.`,
		Example: `  chaos nightly
  chaos nightly --explore 1h              compare with the last admitted build
  chaos nightly --resume                  continue after Ctrl-C or a kill
  chaos nightly --seed 7 --shard 2/3      on one of three machines
  chaos nightly --report                  with all three in proofs-nightly/shards
  chaos nightly --print-plan > plan.yaml  edit it, and give it to --plan`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := n.resolveShardDir(); err != nil { // sets n.shard and n.dir
				return err
			}
			if n.resume {
				if err := n.restoreProgress(cmd.Flags()); err != nil {
					return fmt.Errorf("--resume: %w", err)
				}
			}
			n.out = cmd.OutOrStdout()
			n.opts.Seeded = cmd.Flags().Changed("seed")
			if printPlan {
				_, err := n.out.Write(nightly.DefaultPlan)
				return err
			}
			if err := n.readPlan(); err != nil {
				return fmt.Errorf("--plan: %w", err)
			}
			if err := n.readPolicy(); err != nil {
				return fmt.Errorf("--policy: %w", err)
			}
			earlierRuns, err := nightly.ReadHistory(filepath.Join(n.opts.Out, nightly.HistoryFile))
			if err != nil {
				return err
			}
			n.baseline = earlierRuns.Baseline()
			if report {
				return n.reportShards()
			}
			return n.run(cmd.Context())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&n.opts.Out, "out", "proofs-nightly", "output folder; it keeps the bundles of earlier runs")
	fl.Uint64Var(&n.opts.Seed, "seed", 0, "seed of all runs, the same for all shards (default a new one)")
	fl.StringVar(&n.opts.Shard, "shard", "", "run only this part, such as 2/3")
	fl.IntVar(&n.opts.Procs, "procs", runner.MachineProcs(), "maximum number of clusters to run in parallel")
	fl.StringVar(&n.opts.Backend, "backend", "docker", "where the clusters run, as for 'chaos run'")
	fl.BoolVar(&n.opts.JSON, "json", false, "print progress and the result as JSON lines")
	fl.StringVar(&n.planFile, "plan", "", "`file` with builds and their expected results, up to 1 MiB")
	fl.StringVar(&n.policyFile, "policy", "", "`file` with the policy of the gate (default: the built-in one)")
	fl.BoolVar(&printPlan, "print-plan", false, "print the built-in plan and exit")
	fl.BoolVar(&report, "report", false, "run nothing: merge the shards in OUT/shards, and check the results")
	fl.Var(spelling.Flag(&n.exploreDuration, 0), "explore", "`duration` of the search against the baseline, in each shard")
	fl.BoolVar(&n.resume, "resume", false, "continue the run in --out with its plan and seed; failures are kept")
	cmd.MarkFlagsMutuallyExclusive("report", "resume")
	cmd.MarkFlagsMutuallyExclusive("report", "explore")
	cmd.MarkFlagsMutuallyExclusive("report", "shard")
	cmd.MarkFlagsMutuallyExclusive("report", "seed")
	return cmd
}

// readPlan loads the plan: the saved plan when resuming, otherwise --plan or the built-in plan.
func (n *nightlyRun) readPlan() (err error) {
	text := nightly.DefaultPlan
	if n.resume {
		text = []byte(n.progress.Plan)
	} else if n.planFile != "" {
		if info, err := os.Stat(n.planFile); err == nil && (!info.Mode().IsRegular() || info.Size() > maxPlanBytes) {
			return fmt.Errorf("%s is not a file of up to 1 MiB", n.planFile)
		}
		if text, err = os.ReadFile(n.planFile); err != nil {
			return err
		}
	}
	n.progress.Plan = string(text)
	n.plan, err = nightly.Parse(text)
	return err
}

// readPolicy loads the deploy gate's policy, and sets its file in every column of the plan.
func (n *nightlyRun) readPolicy() (err error) {
	for i := range n.plan {
		n.plan[i].Policy = n.policyFile
	}
	n.policy, _, err = gateFlags{policy: n.policyFile}.loadPolicy()
	return err
}

// run runs one shard while holding the lock on its directory. Without --shard the whole run is shard 1 of 1.
func (n *nightlyRun) run(ctx context.Context) error {
	runs, err := n.columnOptions(n.dir)
	if err != nil {
		return err
	}
	if err := n.checkHistory(ctx); err != nil { // a shallow git clone may lack commits that the run needs
		return err
	}
	scratch, err := os.MkdirTemp("", "unibus-baseline-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }() // not needed again
	if err := n.chooseBaseline(ctx, scratch); err != nil {
		return err
	}
	n.printWillNotRun(ctx)
	return runner.WithLock(n.dir, func() error {
		if err := n.begin(runs); err != nil {
			return err
		}
		err := n.runShard(ctx, runs)
		if ctx.Err() != nil || exitCode(err) == exitInconclusive {
			n.printResumeCommand()
		}
		return err
	})
}

// runShard runs the columns, the failover comparison and the search. Without --shard it also writes the report. A
// failed step does not stop the later steps, except for a usage error in the first column.
func (n *nightlyRun) runShard(ctx context.Context, runs []runner.Options) error {
	var unexpected []error // results that differ from the plan
	var runErrs []error    // steps that could not be completed
	for i, c := range n.plan {
		_, _ = fmt.Fprintf(n.textOutput(), "\n%s\n", c.Build)
		proofs, err := n.runColumn(ctx, &runs[i])
		if ctx.Err() != nil || (i == 0 && exitCode(err) == exitUsage) {
			return cmp.Or(err, ctx.Err())
		}
		columnErrs := checkColumn(c, proofs)
		// A failed scenario (exitFail) counts only through checkColumn, because the plan may expect the failure.
		if err != nil && exitCode(err) != exitFail && len(columnErrs) == 0 {
			runErrs = append(runErrs, fmt.Errorf("%s: %w", c.Build, err))
		}
		unexpected = append(unexpected, columnErrs...)
	}
	seed := runs[0].Seed // all columns have the same seed
	// n.runStepOnce skips a step that an interrupted run has already completed.
	if n.shard.Index == 1 {
		compare := func() error { return worstOf(n.measureFailover(ctx, n.dir, seed)) }
		if err := n.runStepOnce(ctx, &n.progress.Compared, compare); err != nil {
			runErrs = append(runErrs, err)
		}
	}
	err := n.runStepOnce(ctx, &n.progress.Explored, func() error { return n.explore(ctx, n.dir, seed) })
	if ctx.Err() != nil {
		return cmp.Or(err, ctx.Err())
	}
	if err != nil {
		runErrs = append(runErrs, fmt.Errorf("explore against %s: %w", n.baseline, err))
	}
	if n.opts.Shard != "" { // a later --report merges the shards
		return worstOf(append(runErrs, unexpected...)) // joins the errors, and keeps the most serious exit code
	}
	return n.report([]string{n.dir}, runErrs)
}

// columnOptions returns the runner options for each column. It validates all columns up front, so that bad input
// is not found hours into the run.
func (n *nightlyRun) columnOptions(dir string) (runs []runner.Options, err error) {
	o := *n.opts
	for _, c := range n.plan {
		scenarios, _ := c.SplitByPlatform(thisPlatform)
		if len(scenarios) == 0 {
			return nil, fmt.Errorf("%s: the plan skips all its scenarios on %s", c.Build, thisPlatform)
		}
		o.SUT = c.Build
		o.Full = c.Full
		o.Scenarios = strings.Join(nightly.Names(scenarios), ",")
		o.RunID = "" // do not inherit the ID of the previous column
		o.Out = filepath.Join(dir, columnFolder.Replace(c.Build))
		if err := o.Check(); err != nil { // the first call picks the seed, which the later columns inherit through o
			return nil, fmt.Errorf("%s: %w", c.Build, err)
		}
		runs = append(runs, o)
	}
	return runs, nil
}

// checkColumn returns an error for each proof whose result is not the one that the plan expects.
func checkColumn(c nightly.Column, proofs []reports.Proof) (unexpected []error) {
	for _, p := range proofs {
		if err := c.CheckOutcome(render.OutcomeOf(c.Build, p)); err != nil {
			unexpected = append(unexpected, err)
		}
	}
	return unexpected
}

// textOutput returns the writer for human-readable output, which is discarded with --json.
func (n *nightlyRun) textOutput() io.Writer {
	if n.opts.JSON {
		return io.Discard
	}
	return n.out
}
