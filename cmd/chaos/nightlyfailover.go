package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// This file checks that a build does not fail over more slowly than the baseline, the last build that passed a nightly
// run. A nightly run has a column for each build, and is split into shards, which run on different machines. The first
// shard measures both builds in the simulation and stores the samples. The report, which may be written on another
// machine, reads and compares them.

// failoverFolder returns the output directory for a column's failover comparison.
func failoverFolder(shardDir string, c nightly.Column) string {
	return filepath.Join(shardDir, "failover", columnFolder.Replace(c.Build))
}

// measureFailover measures the failover times of the baseline and of each column that has failover_rounds, as 'chaos
// compare' does. checkFailover evaluates the samples for the report.
func (n *nightlyRun) measureFailover(ctx context.Context, shardDir string, seed uint64) (errs []error) {
	for _, c := range n.plan {
		out := failoverFolder(shardDir, c)
		err := os.RemoveAll(out) // even if nothing is measured, so that the report cannot read old samples
		if err == nil && c.FailoverRounds > 0 && c.Build != n.baseline {
			err = n.runFailover(ctx, c, out, seed)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: compare failover with %s: %w", c.Build, n.baseline, err))
		}
	}
	return errs
}

// runFailover runs the failover scenarios on the baseline and on c's build in turn, and stores the samples in out.
func (n *nightlyRun) runFailover(ctx context.Context, c nightly.Column, out string, seed uint64) error {
	opts := newOptions()
	opts.SUT = c.Build
	opts.Scenarios = scenarios.Compared
	opts.Backend = inside.Name // the simulation
	opts.Out = out
	opts.Seed, opts.Seeded = seed*seedsPerNight, true // so that consecutive nightly runs do not share seeds
	opts.Procs = n.opts.Procs
	// Create the directory even if the options are invalid: it tells checkFailover that a comparison was attempted.
	if err := errors.Join(os.MkdirAll(out, 0o755), opts.Check()); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(n.textOutput(), "\ncomparing the failover of %s with %s\n", c.Build, n.baseline)
	before, after := newSide(n.baseline, out, 0), newSide(c.Build, out, 1)
	// If git lacks the baseline's commit, baselineSource is the directory with its saved source.
	before.build, after.build = cmp.Or(n.baselineSource, n.baseline), c.Build
	return comparison{flags: opts, rounds: int(c.FailoverRounds), progress: n.textOutput()}.inTurn(ctx,
		[]*side{before, after})
}

// checkFailover prints each column's failover comparison, and returns an error for each comparison that failed or
// was inconclusive.
func (n *nightlyRun) checkFailover(shards []string) (problems []error) {
	for _, c := range n.plan {
		i := slices.IndexFunc(shards, func(shard string) bool {
			_, err := os.Stat(failoverFolder(shard, c))
			return err == nil
		})
		switch {
		case c.FailoverRounds == 0: // the plan asks for no comparison
		case i < 0:
			n.warn("NO BASELINE  No shard has compared the failover of " + c.Build + " with an earlier build.")
		default:
			_, _ = fmt.Fprintf(n.textOutput(), "\n%s: failover, with the baseline as BEFORE\n", c.Build)
			if err := n.printFailover(failoverFolder(shards[i], c)); err != nil {
				problems = append(problems, fmt.Errorf("%s: failover: %w", c.Build, err))
			}
		}
	}
	return problems
}

// printFailover prints the comparison that runFailover stored in dir, with the baseline's samples in sideFolders[0]. It
// returns an error if the comparison fails or is inconclusive.
func (n *nightlyRun) printFailover(dir string) error {
	before, err := outdir.ReadSamples(filepath.Join(dir, sideFolders[0]))
	if err != nil {
		return reports.StatusInconclusive.Errorf("%v", err)
	}
	after, err := outdir.ReadSamples(filepath.Join(dir, sideFolders[1]))
	if err != nil {
		return reports.StatusInconclusive.Errorf("%v", err)
	}
	rows := stats.Compare(before, after)
	err = comparison{flags: &runner.Options{}, out: printable(n.textOutput())}.print(rows)
	if stats.Worst(rows) == stats.NotEnoughData { // print's error suggests --rounds, which nightly does not have
		return reports.StatusInconclusive.Errorf("not enough data: raise failover_rounds in the plan")
	}
	return err
}
