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
		Long: `soak runs random faults (or the given scenarios) for many rounds with consecutive seeds. It runs
--procs rounds in parallel, each in a separate process. It keeps the bundles of the rounds that do not
pass, and the timings of all rounds for 'chaos compare'. At the end it prints the number of rounds
with each result, and an upper bound on the failure rate at 95% confidence.

Exit codes: 0 no round failed and fewer than 2% were inconclusive, 1 a round failed, 3 too many
rounds were inconclusive, or the run was interrupted.`,
		Example: `  chaos soak --rounds 100 --for 20s
  chaos soak node-kill --rounds 12 --procs 2`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runner.Soak(cmd.Context(), f, rounds, cmd.OutOrStdout())
		},
	}
	addRunFlags(cmd, f)
	cmd.Flags().IntVar(&rounds, "rounds", soakRounds, "number of rounds, each on a new cluster")
	return cmd
}
