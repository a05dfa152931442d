package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
)

func reportCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "report DIR",
		Short: "Regenerate a proof bundle's HTML report and print its path",
		Long: `Regenerates report.html from the bundle's own evidence, in the layout of this version. The bundle
must be valid. No verdict changes. If a new report would void the signature of the bundle, it is
written beside the bundle, as DIR.report.html.

Exit code 0: the report was written. 2: the bundle is not valid, or is missing.`,
		Example: "  chaos report proofs/node-kill",
		RunE: func(cmd *cobra.Command, args []string) error {
			stopOnSignal()
			if len(args) != 1 {
				return fmt.Errorf("report: name one bundle")
			}
			if st, err := os.Stat(args[0]); err != nil || !st.IsDir() {
				return fmt.Errorf("report: %s is not a folder", args[0])
			}
			at, err := reports.Rerender(args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(printable(cmd.OutOrStdout()), at)
			return err
		},
	}
}
