package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
)

// This file implements 'chaos replay' and 'chaos why'. Both take a finding: the saved plan of a simulated run in which
// a claim (a checked statement about the run) failed. The simulation is deterministic, so the same programs repeat the
// run exactly. After any change to them the run differs, and the commands look for a variation that still fails: a run
// with the same workloads and faults, but other random events. "In the same way" means with the same claim and cause.

func replayCmd() *cobra.Command {
	var logFile, sut string
	var out explore.Output
	var runs int
	var check bool
	cmd := &cobra.Command{
		Use: "replay FINDING", Short: "Reproduce a finding of 'chaos explore', with logs and a " +
			"report", Args: cobra.ExactArgs(1),
		Long: `replay reruns a finding of 'chaos explore'. The rerun is exact only with the same versions of chaos,
the build under test and Go. If it does not fail in the same way, replay tries the same faults with
different random timing, up to 40 times, and says which run it shows. With --runs, replay only counts
how many such runs fail.

Exit codes: 0 the run fails again with the same cause, 3 it does not.`,
		Example: `  chaos replay findings/stream-intact-acked-missing.json --log nodes.log --out proofs
  chaos replay findings/stream-intact-acked-missing.json --log nodes.log --traffic
  chaos replay findings/stream-intact-acked-missing.json --runs 20 --sut ../nats-server`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if out.Traffic && logFile == "" {
				return errors.New("--traffic needs --log FILE")
			}
			f, err := explore.ReadFinding(args[0])
			if err != nil {
				return err
			}
			if sut != "" {
				if f.Experiment != "" {
					return fmt.Errorf("--sut: the build of this finding is the 'server' in %s; change it there", f.Experiment)
				}
				f.Build, f.Mutant = sut, "" // a mutant is a bug that was planted in the finding's own build
			}
			f.Checkup = f.Checkup || check // also run the checks of 'chaos check' at the end
			setup, err := prepareFor(cmd.Context(), f, cmd.OutOrStdout())
			if err != nil {
				return err
			}
			if runs > 0 {
				if logFile != "" || out.Dir != "" {
					cmd.PrintErrln("--runs only counts failures, so --log and --out are not written; omit --runs to get them")
				}
				return replayVariations(cmd.Context(), setup, f, runs, cmd.OutOrStdout())
			}
			recorded := f // f becomes a variation if the recorded run no longer fails
			f, searchErr := findFailingVariation(cmd.Context(), setup, f, cmd.OutOrStdout())
			// ErrPasses means that no run failed in the same way. If the user asked for a log or a report, replay the
			// recorded run to write them, and return the error afterwards.
			wantsOutput := logFile != "" || out.Dir != ""
			replayAnyway := wantsOutput && errors.Is(searchErr, explore.ErrPasses)
			if searchErr != nil && !replayAnyway {
				return searchErr
			}
			if logFile != "" {
				file, err := os.Create(logFile)
				if err != nil {
					return err
				}
				defer func() { err = errors.Join(err, file.Close()) }()
				out.Log = file
			}
			printFinding(cmd.OutOrStdout(), f)
			res, err := explore.Replay(cmd.Context(), setup, f, out)
			if err != nil && !errors.Is(err, explore.ErrPasses) {
				return err
			}
			printFailures(cmd.OutOrStdout(), setup, res)
			if searchErr != nil {
				return searchErr
			}
			return reportReplay(cmd.OutOrStdout(), recorded, res)
		},
	}
	cmd.Flags().StringVar(&out.Dir, "out", "", "`directory` in which to write a proof bundle with a report")
	cmd.Flags().StringVar(&sut, "sut", "", "replay on this `build` instead of the finding's build")
	cmd.Flags().StringVar(&logFile, "log", "", "`file` for the output of all nodes and applications")
	cmd.Flags().BoolVar(&out.Traffic, "traffic", false, "also write all traffic between nodes and clients to --log")
	cmd.Flags().BoolVar(&check, "check", false, checkUsage)
	cmd.Flags().IntVar(&runs, "runs", 0,
		"run the same faults this `number` of times with different random timing, and count the failures")
	return cmd
}

// replayVariations implements --runs: it runs the finding's faults with different random events, and prints the
// failure counts. It returns nil if at least one run fails in the same way as the finding.
func replayVariations(ctx context.Context, s explore.Setup, f explore.Finding, runs int, out io.Writer) error {
	printFinding(out, f)
	sum := explore.Summary{Target: s.Target}
	reproduced := false
	for res, err := range explore.Variations(ctx, s, f.Run, runs) {
		if err != nil {
			return err
		}
		sum.Count(res)
		reproduced = reproduced || res.Same(f) != nil // Same returns the matching failure, if any
	}
	printCounts(out, sum)
	switch sameClaimRuns := sum.Failed[f.Name()]; {
	case reproduced:
		return nil
	case sameClaimRuns > 0:
		return reports.StatusInconclusive.Errorf("none of %s fails in the same way, "+
			"but the same claim fails with another cause in %d", english.Plural(runs, "run", ""), sameClaimRuns)
	}
	return reports.StatusInconclusive.Errorf("none of %s fails in the same way", english.Plural(runs, "run", ""))
}

// maxVariations is the maximum number of variations to try when a finding's recorded run no longer fails.
const maxVariations = 40

// findFailingVariation returns f if it still reproduces, and otherwise a variation that fails in the same way. If there
// is none, the error is inconclusive and wraps [explore.ErrPasses].
func findFailingVariation(ctx context.Context, s explore.Setup, f explore.Finding,
	out io.Writer) (explore.Finding, error) {
	f, err := explore.Renew(ctx, s, f, maxVariations, out)
	if errors.Is(err, explore.ErrPasses) {
		err = reports.StatusInconclusive.Errorf("%w", err)
	}
	return f, err
}

// reportReplay prints whether the replay was identical to the recorded run f. It returns an error if the replay
// did not fail in the same way.
func reportReplay(out io.Writer, f explore.Finding, res explore.Result) error {
	if res.Same(f) == nil {
		return reports.StatusInconclusive.Errorf("%w when it is replayed", explore.ErrPasses)
	}
	outcome := "the run is the same, byte for byte"
	if res.Hash != f.Hash {
		outcome = "the run differs from the recorded one, and fails in the same way"
	}
	_, err := fmt.Fprintf(out, "%s (%s)\n", outcome, res.Hash)
	return err
}

func whyCmd() *cobra.Command {
	moments, branches := 8, 8
	cmd := &cobra.Command{
		Use: "why FINDING", Short: "Show when the failure of a finding became likely", Args: cobra.ExactArgs(1),
		Long: `why stops the run of a finding at several moments. From each moment it continues the run many times,
with the same faults but different random timing, and prints the percentage of runs that fail. A jump
in that percentage shows when something happened that made the failure likely.`,
		Example: "  chaos why findings/stream-intact-acked-missing.json --moments 16 --branches 20",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := explore.ReadFinding(args[0])
			if err != nil {
				return err
			}
			if moments < 1 || branches < 1 {
				return errors.New("--moments and --branches must be at least 1")
			}
			out := cmd.OutOrStdout()
			setup, err := prepareFor(cmd.Context(), f, out)
			if err != nil {
				return err
			}
			if f, err = findFailingVariation(cmd.Context(), setup, f, out); err != nil {
				return err
			}
			err = explore.Why(cmd.Context(), setup, f, moments, branches, func(c explore.Chance) {
				_, _ = fmt.Fprintf(out, "%8v  %3d %% fail  %s\n", c.At, 100*c.Failed/c.Runs, strings.Join(c.Since, "; "))
			})
			if errors.Is(err, explore.ErrPasses) {
				return reports.StatusInconclusive.Errorf("%w", err)
			}
			return err
		},
	}
	cmd.Flags().IntVar(&moments, "moments", moments, "`number` of moments at which to stop the run")
	cmd.Flags().IntVar(&branches, "branches", branches, "`number` of runs to continue from each moment")
	return cmd
}
