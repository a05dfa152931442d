package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
)

// notWithFile are the flags of 'chaos run' that only scenarios of the catalogue take.
var notWithFile = []string{"previous", "shard", "run-id", "full", "sync", "for", "allow-quorum-loss", "only-faults"}

// isFile reports whether an argument names a file, and not a scenario.
func isFile(arg string) bool {
	return slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(arg))
}

// runFile runs the file of a command line.
func runFile(cmd *cobra.Command, file string, f *runner.Options) error {
	if at := slices.IndexFunc(notWithFile, cmd.Flags().Changed); at >= 0 {
		return fmt.Errorf("--%s is for scenarios of the catalogue, and %s says all about its run", notWithFile[at], file)
	}
	if f.Scenarios = ""; !cmd.Flags().Changed("sut") {
		f.SUT = ""
	}
	return runExperiment(cmd.Context(), file, f, cmd.OutOrStdout(), cmd.ErrOrStderr())
}

// runExperiment runs an experiment, a plan or a finding in this process. It needs neither the source
// tree nor, with a given program, a Go toolchain.
func runExperiment(ctx context.Context, file string, f *runner.Options, out, errOut io.Writer) error {
	err := runner.RunFile(ctx, f, out, file)
	var mistakes *experiment.Problems
	if errors.As(err, &mistakes) {
		_, _ = fmt.Fprintln(errOut, mistakes)
		return fmt.Errorf("mistakes in %s: %d", file, len(mistakes.List))
	}
	return err
}
