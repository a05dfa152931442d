package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/coverage"
)

func coverageCmd() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "coverage", Short: "Show which NATS features the scenarios test, and which they do not", Args: cobra.NoArgs,
		Long: `coverage reads the plans and claims of all scenarios. For each NATS feature, it prints the test
clients that use the feature, the checkers that check their results, and the groups of faults that are
injected meanwhile. With --json it also names the scenarios.`,
		Example: "  chaos coverage\n  chaos coverage --json | jq '.[] | select(.scenarios == []).feature'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			rows, err := coverage.Of(scenarios.All())
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd.OutOrStdout(), rows)
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), coverage.Table(rows))
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
