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
		Long: `track-record runs, for each bug, a scenario against the release that has it and the same against
one that has not. It writes the results to OUT/track-record.md and OUT/track-record.json. Rows
of bugs that were not run this time stay as they were.

A bug counts as reproduced only if the named claim failed for the named reason. Any other
failure, one of the harness included, is written down as "not reproduced".

Exit codes: 0 every bug showed and every control was clean, 1 a control was not clean, 2 bad
input, 3 a bug did not show, or a run said nothing.

--explore runs a benchmark instead: how many serious bugs, drawn at random from the fixes of 2.11 to
2.15, does plain 'chaos explore' find? --score judges folders of findings that exist, one for each
release. Both exit 3 if a release that they need was not explored.`,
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
	fl.StringVar(&f.Bugs, "bug", "", "bugs, comma separated (default all; see --list)")
	fl.StringVar(&f.Release, "version", "", "run only this release of nats-server, bad or clean")
	fl.Uint64Var(&f.Seed, "seed", 1,
		"seed of victims, orders and times; a bug that is a race is tried with the next ones too")
	fl.IntVar(&f.Repeat, "repeat", 0,
		"runs on each release, to see how often the bug shows (default: until it shows, and once on a fixed release)")
	fl.IntVar(&f.Procs, "procs", 3, "bugs at the same time, each with its own cluster")
	fl.StringVar(&f.Out, "out", "proofs/track-record", "folder for the table and the bundles")
	fl.StringVar(&f.Backend, "backend", "auto", "docker, simulation, process, or auto: docker where an engine answers")
	fl.BoolVar(&list, "list", false, "list the bugs and run nothing")
	fl.IntVar(&bench.Runs, "explore", 0, "run the benchmark of exploration, with this `number` of runs on each release")
	fl.StringVar(&bench.Dir, "score", "", "score the benchmark on a `folder` with the findings of each release")
	fl.BoolVar(&bench.HeldOut, "held-out", false, "also show the held-out part of the benchmark")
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
