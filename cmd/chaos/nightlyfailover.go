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
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// failoverFolder is the --out of a column's 'chaos compare'.
func failoverFolder(shardDir string, c nightly.Column) string {
	return filepath.Join(shardDir, "failover", columnFolder.Replace(c.Build))
}

// timeFailover makes the runs of 'chaos compare' with the baseline. The report judges them.
func (n *night) timeFailover(ctx context.Context, shardDir string, seed uint64) (troubles []error) {
	for _, c := range n.plan {
		out := failoverFolder(shardDir, c)
		err := os.RemoveAll(out)
		if err == nil && c.FailoverRounds > 0 && c.Build != n.baseline {
			err = n.runFailover(ctx, c, out, seed)
		}
		if err != nil {
			troubles = append(troubles, fmt.Errorf("%s: compare failover with %s: %w", c.Build, n.baseline, err))
		}
	}
	return troubles
}

func (n *night) runFailover(ctx context.Context, c nightly.Column, out string, seed uint64) error {
	f := newOptions()
	f.SUT, f.Scenarios, f.Backend, f.Out = c.Build, scenarios.Compared, inside.Name, out
	f.Seed, f.Seeded, f.Procs = seed*seedsPerNight, true, n.opts.Procs
	if err := errors.Join(os.MkdirAll(out, 0o755), f.Check()); err != nil { // the folder tells the report of the attempt
		return err
	}
	_, _ = fmt.Fprintf(n.text(), "\ncomparing the failover of %s with %s\n", c.Build, n.baseline)
	before, after := newSide(n.baseline, out, 0), newSide(c.Build, out, 1)
	before.build, after.build = cmp.Or(n.baselineSource, n.baseline), c.Build
	return comparison{flags: f, rounds: int(c.FailoverRounds), progress: n.text()}.inTurn(ctx, []*side{before, after})
}

// judgeFailover prints the table of each comparison.
func (n *night) judgeFailover(shards []string) (problems []error) {
	for _, c := range n.plan {
		i := slices.IndexFunc(shards, func(shard string) bool {
			_, err := os.Stat(failoverFolder(shard, c))
			return err == nil
		})
		switch {
		case c.FailoverRounds == 0:
		case i < 0:
			n.warn("NO BASELINE  No shard has compared the failover of " + c.Build + " with an earlier build.")
		default:
			_, _ = fmt.Fprintf(n.text(), "\n%s: failover, with the baseline as BEFORE\n", c.Build)
			if err := n.printFailover(failoverFolder(shards[i], c)); err != nil {
				problems = append(problems, fmt.Errorf("%s: failover: %w", c.Build, err))
			}
		}
	}
	return problems
}

func (n *night) printFailover(dir string) error {
	before, noBefore := reports.ReadSamples(filepath.Join(dir, sideFolders[0]))
	after, noAfter := reports.ReadSamples(filepath.Join(dir, sideFolders[1]))
	if err := cmp.Or(noBefore, noAfter); err != nil {
		return reports.StatusInconclusive.Errorf("%v", err)
	}
	rows := reports.Compare(before, after)
	err := comparison{flags: &runner.Options{}, out: printable(n.text())}.print(rows)
	if reports.Worst(rows) == reports.NotEnoughData { // a night has no --rounds
		return reports.StatusInconclusive.Errorf("not enough data: raise failover_rounds in the plan")
	}
	return err
}
