package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
)

// onlyForSeeds are the flags of shrink that do not apply to an experiment or a plan.
var onlyForSeeds = []string{"previous", "full", "sync", "file-system", "for", "allow-quorum-loss", "only-faults"}

func shrinkCmd() *cobra.Command {
	f := newOptions()
	var tries int
	cmd := &cobra.Command{
		Use: "shrink [FILE | FOLDER]", Short: "Reduce a failing run to the steps that cause the failure",
		Args: cobra.MaximumNArgs(1),
		Long: `shrink reruns a failing plan with fewer and simpler steps, until every remaining step is needed for
the failure. The result depends on the argument:

  a finding of 'chaos explore'   writes a short script of requests and faults to NAME.small.json
  a folder of findings           shrinks each finding, and merges findings with the same script
  an experiment or a plan        runs it on --backend, and writes NAME.small.json for 'chaos run -f'
  no argument                    shrinks the scenario random-faults with --seed, and prints a command

On real clusters, a seed reproduces the plan but not the timing. A plan then counts as failing if one
of the originally failed claims fails in any of --tries runs.

Exit codes: 0 a minimal plan was found, 3 the whole plan passed, so there is nothing to reduce.`,
		Example: `  chaos shrink findings/stream-intact-acked-missing.json
  chaos shrink findings
  chaos shrink chaos.yaml --seed 7 --backend simulation --tries 1
  chaos shrink --seed 7 --for 1m --sut nats-server@v2.10.17`,
		RunE: func(cmd *cobra.Command, args []string) error {
			file := cmp.Or(args...)
			if explore.IsFinding(file) {
				return shrinkFinding(cmd.Context(), file, cmd.OutOrStdout())
			}
			if file != "" && isExploration(file) {
				return shrinkExploration(cmd.Context(), file, cmd.OutOrStdout())
			}
			changed := cmd.Flags().Changed
			if i := slices.IndexFunc(onlyForSeeds, changed); i >= 0 && file != "" {
				return fmt.Errorf("--%s applies only to random-faults, and cannot be combined with the file %s",
					onlyForSeeds[i], file)
			}
			if file != "" && !changed("sut") {
				f.SUT = ""
			}
			return runner.Shrink(cmd.Context(), f, file, tries, cmd.OutOrStdout())
		},
	}
	addRunFlags(cmd, f)
	cmd.Flags().IntVar(&tries, "tries", 2, "number of runs that a plan must pass to count as passing")
	return cmd
}
