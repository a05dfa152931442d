package main

import (
	"fmt"
	"io"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/export"
)

func exportCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "export BUNDLE|SCRIPT [DIR] | FINDING [FILE | DIR/]",
		Short: "Export a failure as a reproduction that does not need chaos",
		Args:  cobra.RangeArgs(1, 2),
		Long: `export turns a recorded run on nats-server into a folder (default reproduce-SCENARIO) that you can
attach to an issue, and that needs only Go. The folder has the servers' configuration, a Go test that
starts the same release and repeats the steps, and a README with the steps and the results of the run.

A plain Go test cannot inject every fault, and a proof never contains your own configuration, so
export lists what the reproduction is missing. An experiment with a script can be exported without
running it first; its test checks each 'want'. If that test is missing a fault or the configuration,
it is skipped as undecided instead of reporting a bug.

A finding of 'chaos explore' becomes a bug report that follows nats-server's issue template, written
to FILE or to standard output. Run 'chaos shrink' on the finding first. If that reduces it to a script,
export also writes a Go test with the report, to DIR/ or to reproduce-NAME.

A finding on membershipd is first tried on plain nats-server, and is exported only if it fails there
too. membershipd may still be at fault, because it is meant to guard against such server bugs.`,
		Example: `  chaos export proofs/track-record/6888-v2.10.22/track-6888
  cd reproduce-track-6888 && go test -mod=mod -v -count=5 -failfast .
  chaos export findings/model-allows-acked-missing.small.json issue/`,
		RunE: func(cmd *cobra.Command, args []string) error {
			stopOnSignal()
			if explore.IsFinding(args[0]) {
				return exportFinding(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr(), args)
			}
			return runExport(cmd, args)
		},
	}
}

// notInFolder matches what would lead to another folder, or what a shell reads.
var notInFolder = regexp.MustCompile(`[^\pL\pN_.@+-]`)

func exportFolder(args []string, scenario string) string {
	if len(args) > 1 {
		return args[1]
	}
	return "reproduce-" + notInFolder.ReplaceAllString(scenario, "-")
}

func runExport(cmd *cobra.Command, args []string) error {
	switch test, isScript, err := export.ReadScript(args[0]); {
	case err != nil:
		return err
	case isScript:
		dir := exportFolder(args, test.Plan.Name)
		missing, err := test.Write(dir)
		if err != nil {
			return fmt.Errorf("write the reproduction: %w", err)
		}
		return printExported(cmd.OutOrStdout(), dir, missing)
	}
	proof, err := bundle.ReadProof(args[0])
	if err != nil {
		return err
	}
	h, err := bundle.ReadHistory(args[0])
	if err != nil {
		return err
	}
	r, err := export.New(proof, h)
	if err != nil {
		return err
	}
	dir := exportFolder(args, proof.Evidence.Scenario)
	if err := r.Write(dir); err != nil {
		return fmt.Errorf("write the reproduction: %w", err)
	}
	return printExported(cmd.OutOrStdout(), dir, r.Missing)
}

func printExported(out io.Writer, dir string, missing []string) (err error) {
	out = printable(out)
	for _, m := range missing {
		_, _ = fmt.Fprintf(out, "missing: %s\n", m)
	}
	if len(missing) > 0 {
		_, _ = fmt.Fprintln(out, "Steps that a plain Go test cannot perform are marked '// by hand' in reproduce_test.go")
	}
	_, err = fmt.Fprintf(out, "wrote %s; now run: cd %s && go test -mod=mod -v -count=5 -failfast .\n", dir, dir)
	return err
}
