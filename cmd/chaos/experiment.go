package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
)

// isFile reports whether an argument names a file, and not a scenario.
func isFile(arg string) bool { return hasExtension(arg, ".yaml", ".yml", ".json") }

// hasExtension reports whether path ends in one of the lower-case extensions, ignoring the case of path.
func hasExtension(path string, extensions ...string) bool {
	return slices.Contains(extensions, strings.ToLower(filepath.Ext(path)))
}

// fileArgument treats 'chaos run FILE' as 'chaos run -f FILE'.
func fileArgument(cmd *cobra.Command, args []string, f *runner.Options) error {
	switch {
	case !slices.ContainsFunc(args, isFile):
		return nil
	case f.Scenarios != args[0] || cmd.Flags().Changed("file"):
		return errors.New("a file cannot be combined with other files or scenarios: give one file, or only scenario names")
	case cmd.Flags().Changed("sut"):
		return errors.New("--sut applies only to built-in scenarios; use --server to replace the server of a file")
	}
	f.Scenarios = ""
	return cmp.Or(cmd.Flags().Set("file", args[0]), cmd.ValidateFlagGroups())
}

// runExperiment runs an experiment, a plan or a finding in this process. It needs neither the
// source tree nor, with a given program, a Go toolchain.
func runExperiment(ctx context.Context, file string, f *runner.Options, out, errOut io.Writer) error {
	err := runner.RunFile(ctx, f, out, file)
	var mistakes *experiment.Problems
	if errors.As(err, &mistakes) {
		printErrors(errOut, "", mistakes.Error())
		return fmt.Errorf("mistakes in %s: %d", file, len(mistakes.List))
	}
	return err
}
