package main

import (
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/bisect"
)

func bisectCmd() *cobra.Command {
	o := &bisect.Options{Options: *newOptions()}
	cmd := &cobra.Command{
		Use: "bisect SCENARIO|BUG|FILE --good VERSION --bad VERSION", Args: cobra.ExactArgs(1),
		Short: "Find the commit of nats-server that broke or fixed something",
		Long: `bisect finds the change in nats-server that broke or fixed a scenario. It runs a binary search over
the releases between --good and --bad. It then narrows the result to release candidates, and to
commits if git can clone the repository. If --good is the newer version, bisect finds the fix.

The argument is a scenario, a published bug from 'chaos track-record --list', or a file with an
experiment or a plan. A version is bad if the scenario fails with any of --tries seeds. With --claim,
only a failure of that claim counts. For a published bug, a version is bad if the bug reproduces.

bisect skips a version that cannot be downloaded, or whose runs are inconclusive. The result lists
the skipped versions, and says whether the change may be in one of them.

Exit codes: 0 found, 2 bad input, 3 not found or interrupted.`,
		Example: `  chaos bisect 6888 --good v2.10.24 --bad v2.10.22
  chaos bisect chaos.yaml --good v2.10.24 --bad v2.10.18 --claim as-wanted
  chaos bisect node-kill --claim stream-intact --good v2.12.4 --bad v2.12.1`,
		ValidArgsFunction: completeScenarios,
		RunE: func(cmd *cobra.Command, args []string) error {
			return bisect.Run(cmd.Context(), o, args[0], cmd.OutOrStdout())
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&o.Good, "good", "", "a release without the problem, such as v2.10.24")
	fl.StringVar(&o.Bad, "bad", "", "a release with the problem")
	fl.StringVar(&o.Claim, "claim", "", "count only failures of this claim")
	fl.IntVar(&o.Tries, "tries", 3, "number of seeds to try on each version")
	fl.Uint64Var(&o.Seed, "seed", 1, "the first seed")
	fl.StringVar(&o.Backend, "backend", "auto", "docker, simulation, process, or auto: the simulation where possible")
	fl.StringVar(&o.Out, "out", "proofs/bisect", "folder for the proof bundles")
	fl.BoolVar(&o.JSON, "json", false, "print each step and the result as JSON lines")
	for _, name := range []string{"good", "bad"} {
		if err := cmd.MarkFlagRequired(name); err != nil {
			panic(err) // the flags are defined above
		}
	}
	return cmd
}
