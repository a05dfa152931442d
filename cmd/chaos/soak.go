package main

import (
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/runner"
)

const soakRounds = 20

func soakCmd() *cobra.Command {
	f := newOptions()
	rounds := 0
	cmd := &cobra.Command{
		Use: "soak [SCENARIO...]", Short: "Run many rounds of random faults, each on a new cluster",
		ValidArgsFunction: completeScenarios,
		Long: `soak runs random faults (or the given scenarios) with one seed after the other, --procs rounds
at a time, each in a process of its own. It keeps the bundles of rounds that do not pass, and
the timings of all for 'chaos compare'. It ends with the counts and the upper bound of the
failure rate at 95 % confidence.

Exit codes: 0 no fail and fewer than 2 % inconclusive, 1 a round failed, 3 too many were
inconclusive, or it was interrupted.`,
		Example: `  chaos soak --rounds 100 --for 20s
  chaos soak node-kill --rounds 12 --procs 2`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runner.Soak(cmd.Context(), f, rounds, cmd.OutOrStdout())
		},
	}
	addRunFlags(cmd, f)
	cmd.Flags().IntVar(&rounds, "rounds", soakRounds, "how many clusters")
	return cmd
}
