package trackrecord

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
)

// ExploreMutants searches each build with a seeded bug by random faults alone, in at most so many runs.
// The search knows nothing about the bug.
func ExploreMutants(ctx context.Context, f *runner.Options, all []regress.SeededBug, runs int, out io.Writer) error {
	note := f.Notes(out)
	clean, err := explore.Prepare(ctx, explore.Target{Build: string(cluster.Membershipd)}, nil)
	if err != nil {
		return err
	}
	var missed []string
	for _, bug := range all {
		sum, found, err := exploreMutant(ctx, clean, bug, explore.Options{Seed: f.Seed, Runs: runs,
			Workers: min(f.Procs, runtime.GOMAXPROCS(0))})
		switch {
		case ctx.Err() != nil:
			return reports.StatusInconclusive.Errorf("interrupted")
		case err != nil:
			return fmt.Errorf("%s: %w", bug.Name, err)
		case found == nil:
			missed = append(missed, bug.Name)
			note("%-26s NOT CAUGHT in %d runs", bug.Name, sum.Runs)
			continue
		}
		note("%-26s caught by %s (%s) in %d runs, %v", bug.Name, found.Claim, found.Code, sum.Runs,
			time.Duration(sum.Elapsed).Round(time.Second))
		if err := found.Write(filepath.Join(f.Out, bug.Name+".json")); err != nil {
			return err
		}
	}
	note("%d of %d seeded bugs caught; findings: %s", len(all)-len(missed), len(all), f.Out)
	if len(missed) > 0 {
		return reports.StatusFail.Errorf("not caught: %s", orNone(missed))
	}
	return nil
}

// exploreMutant returns the first finding that the clean build does not have, or nil. An error of the
// harness is none.
func exploreMutant(ctx context.Context, clean explore.Setup, bug regress.SeededBug, opts explore.Options) (
	sum explore.Summary, first *explore.Finding, err error) {
	setup, err := explore.Prepare(ctx, explore.Target{Mutant: bug.Name}, nil)
	if err != nil {
		return sum, nil, err
	}
	searching, stop := context.WithCancel(ctx)
	defer stop()
	opts.Found = func(f explore.Finding) error {
		if first != nil || f.Claim == explore.HarnessClaim {
			return nil
		}
		_, err := explore.Replay(ctx, clean, f, explore.Output{})
		if !errors.Is(err, explore.ErrPasses) {
			return err
		}
		first = &f
		stop()
		return nil
	}
	sum, err = explore.Explore(searching, setup, opts)
	return sum, first, errors.Join(err, setup.Close(ctx))
}
