package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/trackrecord"
)

func trackRecordCmd() *cobra.Command {
	f := &trackrecord.Options{Options: *newOptions()}
	list, bench := false, benchmarkFlags{}
	cmd := &cobra.Command{
		Use: "track-record", Short: "Reproduce published nats-server bugs, and check that the fixed releases pass",
		Args: cobra.NoArgs,
		Long: `track-record reproduces published nats-server bugs. For each bug, it runs a scenario on a release that
has the bug, and as a control on a release that does not. It writes the results to
OUT/track-record.md and OUT/track-record.json, and keeps the rows of bugs that it did not run.

A bug counts as reproduced only if the expected claim fails for the expected reason. Any other
failure, including a harness failure, is recorded as "not reproduced".

Exit codes: 0 every bug was reproduced and every control was clean, 1 a control was not clean, 2 bad
input, 3 a bug was not reproduced, or a run was inconclusive.

--explore runs a benchmark instead. It counts how many serious bugs 'chaos explore' finds with its
defaults, out of a random sample of the bugs fixed in 2.11 to 2.15. --score computes the same result
from existing findings, in one folder for each release. Both exit with 3 if a release that they need
was not explored.`,
		Example: `  chaos track-record
  chaos track-record --bug 6888 --seed 7
  chaos track-record --bug 5644 --version v2.10.24 --repeat 5
  chaos track-record --explore 2000 --out proofs
  chaos track-record --score proofs/benchmark --held-out --json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("explore") || bench.Dir != "" {
				return bench.run(cmd, f)
			}
			if bench.HeldOut || bench.json {
				return errors.New("--held-out and --json need --explore or --score")
			}
			if list {
				return regress.WithAll(func(all []regress.PublishedBug) error { return listBugs(cmd.OutOrStdout(), all) })
			}
			return trackrecord.Run(cmd.Context(), f, cmd.OutOrStdout())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.Bugs, "bug", "", "bugs to reproduce, comma separated (default all; see --list)")
	fl.StringVar(&f.Release, "version", "", "run only this nats-server release, whether or not it has the bug")
	fl.Uint64Var(&f.Seed, "seed", 1,
		"seed that picks the targets, order and timing of faults; a race is also tried with the following seeds")
	fl.IntVar(&f.Repeat, "repeat", 0,
		"number of runs on each release, to see how often the bug reproduces (default: until it reproduces, "+
			"and once on a fixed release)")
	fl.IntVar(&f.Procs, "procs", 3, "number of bugs to run in parallel, each on its own cluster")
	fl.StringVar(&f.Out, "out", "proofs/track-record", "folder for the table and the bundles")
	fl.StringVar(&f.Backend, "backend", "auto", "docker, simulation, process, or auto: docker if it is available")
	fl.BoolVar(&list, "list", false, "list the bugs and run nothing")
	fl.IntVar(&bench.Runs, "explore", 0, "run the 'chaos explore' benchmark, with this `number` of runs on each release")
	fl.StringVar(&bench.Dir, "score", "", "score the benchmark from a `folder` with the findings of each release")
	fl.BoolVar(&bench.HeldOut, "held-out", false,
		"also show the benchmark's held-out bugs, which must not be used to tune the search")
	fl.BoolVar(&bench.json, "json", false, "print the score of the benchmark as JSON")
	for _, other := range []string{"bug", "version", "repeat", "backend", "list"} {
		cmd.MarkFlagsMutuallyExclusive("explore", "score", other)
	}
	return cmd
}

type benchmarkFlags struct {
	trackrecord.Benchmark
	json bool
}

func (b benchmarkFlags) run(cmd *cobra.Command, f *trackrecord.Options) error {
	if b.Dir == "" {
		if b.Runs < 1 {
			return errors.New("--explore needs 1 run or more")
		}
		b.Dir, b.Seed, b.Workers = filepath.Join(f.Out, "benchmark"), f.Seed, min(f.Procs, runtime.GOMAXPROCS(0))
	}
	b.Log = cmd.ErrOrStderr()
	score, err := b.Run(cmd.Context())
	switch {
	case err != nil:
	case b.json:
		err = printJSON(cmd.OutOrStdout(), score)
	default:
		_, err = fmt.Fprint(printable(cmd.OutOrStdout()), score)
	}
	if err == nil && len(score.Missing) > 0 {
		err = reports.StatusInconclusive.Errorf("%s has no exploration of %s", b.Dir, strings.Join(score.Missing, ", "))
	}
	return err
}

func listBugs(w io.Writer, all []regress.PublishedBug) error {
	for _, b := range all {
		if _, err := fmt.Fprintf(w, "%-18s %s\n%-18s %s; clean: %s; about %d s a run\n", b.ID, b.Title, "",
			strings.Join(b.Affected, ", "), cmp.Or(strings.Join(b.Fixed, ", "), "none"), b.Scenario.Seconds); err != nil {
			return fmt.Errorf("list the bugs: %w", err)
		}
	}
	return nil
}
