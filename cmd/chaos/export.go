package main

import (
	"fmt"
	"io"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/export"
)

func exportCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "export BUNDLE|SCRIPT [DIR] | FINDING [FILE | DIR/]",
		Short: "Export a failure as a reproduction that does not need chaos",
		Args:  cobra.RangeArgs(1, 2),
		Long: `export turns a recorded run on nats-server into a folder (default reproduce-SCENARIO) that needs
nothing but Go: the servers' configuration, a test that starts the release and repeats the steps,
and a README with the steps and what the run has shown. It fits into an issue.

A plain test cannot make every fault, and no report contains your configuration. export lists what
is missing. An experiment with a script needs no run first: its test checks each 'want'. If that
test lacks a fault or the configuration, it reports no bug, and is skipped as undecided.

A finding of 'chaos explore' becomes a report in the form of nats-server's issue template, in FILE or
on standard output. Shrink it first. If that has made a script of it, export also writes a Go test
with the report, to DIR/ or to reproduce-NAME. A finding of membershipd is first tried on plain
nats-server, and exported if both fail. The daemon may still be to blame: it guards against such bugs.`,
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
	proof, err := reports.ReadProof(args[0])
	if err != nil {
		return err
	}
	h, err := reports.ReadHistory(args[0])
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
		_, _ = fmt.Fprintln(out, "Steps that a plain test cannot do are marked in reproduce_test.go: '// by hand'")
	}
	_, err = fmt.Fprintf(out, "wrote %s; now run: cd %s && go test -mod=mod -v -count=5 -failfast .\n", dir, dir)
	return err
}
