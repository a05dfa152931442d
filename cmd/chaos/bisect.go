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
		Long: `bisect runs a scenario on releases of nats-server between a good and a bad one, until two
neighbours are left. Then it goes on with release candidates, and with commits if git can clone the
repository. If --good is the newer version, it finds the fix. FILE is an experiment or a plan.

A version is bad if the scenario fails with any of the --tries seeds; with --claim, if that claim
fails. For a published bug of 'chaos track-record --list' it is bad if it shows the bug.

A version that cannot be downloaded, or whose runs are inconclusive, is skipped. The result lists
such versions, and says whether the change may be in one of them.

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
	fl.StringVar(&o.Bad, "bad", "", "a release with it")
	fl.StringVar(&o.Claim, "claim", "", "only this claim of the scenario counts")
	fl.IntVar(&o.Tries, "tries", 3, "seeds for each version")
	fl.Uint64Var(&o.Seed, "seed", 1, "the first seed")
	fl.StringVar(&o.Backend, "backend", "auto", "docker, simulation, process, or auto: the simulation where it can")
	fl.StringVar(&o.Out, "out", "proofs/bisect", "folder for the bundles")
	fl.BoolVar(&o.JSON, "json", false, "each step and the result as JSON lines")
	for _, name := range []string{"good", "bad"} {
		if err := cmd.MarkFlagRequired(name); err != nil {
			panic(err) // the flags are defined above
		}
	}
	return cmd
}
