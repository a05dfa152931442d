package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports/verify"
)

func reportCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "report DIR",
		Short: "Regenerate a proof bundle's HTML report and print its path",
		Long: `Regenerates report.html from the evidence in the bundle, in the layout of this version of chaos. The
bundle must be valid, and its verdicts do not change. If a new report would invalidate the bundle's
signature, the report is written next to the bundle instead, as DIR.report.html.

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
			at, err := verify.Rerender(args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(printable(cmd.OutOrStdout()), at)
			return err
		},
	}
}
