package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/trackrecord"
)

func mutantsCmd() *cobra.Command {
	f := newOptions()
	var words string
	var list bool
	var runs int
	cmd := &cobra.Command{
		Use: "mutants", Short: "Build membershipd with seeded bugs and show that the harness finds each", Args: cobra.NoArgs,
		Long: `mutants tests the harness itself. It builds membershipd once for each seeded (deliberate) bug in
sut/membershipd/internal/mutant, runs the scenario that must detect the bug, and prints which claim
failed. A bug counts as caught only if an expected claim fails for an expected reason. Other failures,
including harness failures, do not count. The clean build must then pass the same scenarios.

mutants also disables each workaround that prevents data loss or an outage, as a bug named
without-NAME. The workaround's entry in the 'regressions' scenarios must then fail. This needs real
clusters.

OUT/mutants.md and OUT/mutants.json have the results of this run. They are also added to the results
of 'chaos track-record' in OUT/track-record.md, which compares real and simulated clusters.

With --explore, no scenario runs, and 'chaos explore' must find each bug by itself. Any failed claim
counts, provided that the claim holds in the same run on the clean build.

Exit codes: 0 all bugs were caught and the clean build passes, 1 a bug was missed or the clean build
failed, 2 bad input, 3 interrupted, or a run was inconclusive.`,
		Example: "  chaos mutants\n  chaos mutants --mutant healthz-cached,cas-ignored --seed 7\n" +
			"  chaos mutants --mutant workarounds\n" +
			"  chaos mutants --backend simulation\n  chaos mutants --explore 400\n  chaos mutants --list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := selectMutants(words, runs > 0)
			if err != nil {
				return err
			}
			if list {
				return listMutants(cmd.OutOrStdout(), all, f.JSON)
			}
			if runs > 0 {
				return trackrecord.ExploreMutants(cmd.Context(), f, all, runs, cmd.OutOrStdout())
			}
			return trackrecord.Mutants(cmd.Context(), f, all, cmd.OutOrStdout())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&words, "mutant", "", "seeded bugs, comma separated, or \"workarounds\" (default all; see --list)")
	fl.BoolVar(&list, "list", false, "list the bugs with the claims that must catch them, and run nothing")
	fl.Uint64Var(&f.Seed, "seed", 1, "seed that picks the targets, order and timing of faults")
	fl.StringVar(&f.Out, "out", "proofs/track-record", "folder for the table and the bundles")
	fl.IntVar(&f.Procs, "procs", 3, "maximum number of clusters to run in parallel")
	fl.StringVar(&f.Backend, "backend", "auto", "docker, simulation, process, or auto: docker if it is available, "+
		"otherwise simulation")
	fl.BoolVar(&f.JSON, "json", false, "print JSON lines")
	fl.IntVar(&runs, "explore", 0, "search with up to this `number` of random simulated runs instead of the scenarios")
	cmd.MarkFlagsMutuallyExclusive("explore", "backend")
	cmd.MarkFlagsMutuallyExclusive("explore", "json")
	return cmd
}

// selectMutants takes the word "workarounds" for all of those. Exploration has only the seeded bugs.
func selectMutants(words string, explore bool) ([]regress.SeededBug, error) {
	switch {
	case explore:
		return regress.SelectSeeded(regress.SeededBugs(), words)
	case words == "workarounds":
		return trackrecord.Workarounds(), nil
	}
	return regress.SelectSeeded(append(regress.SeededBugs(), trackrecord.Workarounds()...), words)
}

func listMutants(w io.Writer, all []regress.SeededBug, asJSON bool) error {
	if asJSON {
		return printJSON(w, all)
	}
	tw := tabwriter.NewWriter(w, 0, 2, 2, ' ', 0)
	for _, m := range all {
		var signs []string
		for _, s := range m.Signatures {
			signs = append(signs, s.Claim+" ("+cmp.Or(strings.Join(s.Codes, ", "), "any reason")+")")
		}
		_, _ = fmt.Fprintf(tw, "%s\t%s\n\tin %s, by %s\n", m.Name, m.Mistake, m.Scenario, strings.Join(signs, " or "))
	}
	return tw.Flush()
}
