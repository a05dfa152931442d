package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/bench"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file keeps the command lines of earlier releases working. Former flags are registered as hidden flags, and
// pre-run hooks translate them to the current flags and print a notice. The commands themselves therefore see only
// current names. The end of the file keeps former output: the fault timings of 'chaos bench', and the result table and
// the JSON list of 'chaos mutants'.

// addFormerNames adds the former flags, and the translation of former scenario names, to the subcommands of root.
func addFormerNames(root *cobra.Command) {
	const withScenarioArgs, withoutScenarioArgs = true, false
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "run":
			addFormerRunFlags(cmd, withScenarioArgs)
			addBinaryFlag(cmd)
		case "soak", "matrix":
			addFormerRunFlags(cmd, withScenarioArgs)
		case "shrink", "faults":
			addFormerRunFlags(cmd, withoutScenarioArgs)
		case "bisect":
			translateScenarioNames(cmd, 0)
		case "compare":
			translateScenarioNames(cmd, 2) // after the two builds
		case "gate", "admit":
			aliasFlag(cmd, "subject", "build")
		case "bench":
			translateBenchFlags(cmd)
		case "mutants":
			copyMutantTable(cmd)
		}
	}
}

// addPreRun makes cmd call f before its existing pre-run hook, so the hook that is added last runs first. f may
// change flags and modify args in place. The slice that f returns is passed to the remaining hooks, but not to
// RunE.
func addPreRun(cmd *cobra.Command, f func(args []string) ([]string, error)) {
	preRunE, preRun := cmd.PreRunE, cmd.PreRun
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		args, err := f(args)
		switch {
		case err != nil:
			return err
		case preRunE != nil:
			return preRunE(cmd, args)
		case preRun != nil:
			preRun(cmd, args)
		}
		return nil
	}
}

func printNotice(cmd *cobra.Command, format string, a ...any) {
	cmd.PrintErrln("chaos: " + fmt.Sprintf(format, a...))
}

// hideFlag hides the named flag from the help, and returns the flag.
func hideFlag(cmd *cobra.Command, name string) *pflag.Flag {
	f := cmd.Flags().Lookup(name)
	f.Hidden = true
	return f
}

// aliasFlag adds old as a hidden alias of the flag with the given name. Using both is an error.
func aliasFlag(cmd *cobra.Command, old, name string) {
	current := cmd.Flags().Lookup(name)
	alias := &pflag.Flag{Name: old, Value: current.Value, DefValue: current.DefValue,
		NoOptDefVal: current.NoOptDefVal, Hidden: true}
	cmd.Flags().AddFlag(alias)
	addPreRun(cmd, func(args []string) ([]string, error) {
		if !alias.Changed {
			return args, nil
		}
		if current.Changed {
			return nil, fmt.Errorf("--%s is the former name of --%s: give only one", old, name)
		}
		current.Changed = true // so that checks for mutually exclusive flags see it
		printNotice(cmd, "--%s is now called --%s", old, name)
		return args, nil
	})
}

// addFormerRunFlags adds the former flags of a command that runs scenarios. takesScenarios reports whether the
// command accepts scenario names as arguments.
func addFormerRunFlags(cmd *cobra.Command, takesScenarios bool) {
	aliasFlag(cmd, "any", "allow-quorum-loss")
	aliasFlag(cmd, "keep", "only-faults")
	if takesScenarios {
		translateScenarioNames(cmd, 0)
	}
	names := cmd.Flags().String("scenario", "", "")
	hideFlag(cmd, "scenario")
	addPreRun(cmd, func(args []string) ([]string, error) {
		switch {
		case *names == "":
		case takesScenarios:
			printNotice(cmd, "--scenario is now an argument: %s SCENARIO...", cmd.CommandPath())
			args = append(slices.Clone(args), *names)
		default:
			printNotice(cmd, "--scenario has no effect: '%s' has scenarios of its own", cmd.CommandPath())
		}
		return args, nil
	})
}

// translateScenarioNames makes cmd replace former scenario names in args[first:], in place. Each argument may be a
// comma-separated list.
func translateScenarioNames(cmd *cobra.Command, first int) {
	addPreRun(cmd, func(args []string) ([]string, error) {
		noticed := map[string]bool{}
		for i := first; i < len(args); i++ {
			words := strings.Split(args[i], ",")
			for j, word := range words {
				old := strings.TrimSpace(word)
				name := scenarios.CurrentName(old)
				if name == old {
					continue
				}
				if !noticed[old] {
					printNotice(cmd, "%s is now called %s", old, name)
				}
				words[j] = name
				noticed[old] = true
			}
			args[i] = strings.Join(words, ",")
		}
		return args, nil
	})
}

// addBinaryFlag adds --binary, the former way to pass the path of a membershipd binary to --sut.
// --sut names the system under test: a kind of server, a version or a path.
func addBinaryFlag(cmd *cobra.Command) {
	fl := cmd.Flags()
	file := fl.String("binary", "", "")
	hideFlag(cmd, "binary")
	addPreRun(cmd, func(args []string) ([]string, error) {
		if *file == "" {
			return args, nil
		}
		if sut := fl.Lookup("sut").Value.String(); sut != string(cluster.Membershipd) {
			return nil, fmt.Errorf("--binary is a membershipd, and --sut is %s", sut)
		}
		if !program.IsFile(*file) || filepath.Base(*file) != string(cluster.Membershipd) {
			return nil, fmt.Errorf("--binary %q is not a file named %s", *file, cluster.Membershipd)
		}
		path, err := filepath.Abs(*file) // --sut would take a bare "membershipd" for a build of this tree
		if err != nil {
			return nil, fmt.Errorf("--binary: %w", err)
		}
		printNotice(cmd, "--binary is now called --sut")
		// The simulation cannot run a native binary, so without Docker use the process backend.
		// A module is a WebAssembly build, which the simulation can run.
		if fl.Lookup("backend").Value.String() == "auto" && !program.IsModule(path) && !fl.Changed("dry-run") {
			if dockerErr := docker.Available(cmd.Context()); dockerErr != nil {
				err = fl.Set("backend", process.Name)
			}
		}
		return args, errors.Join(err, fl.Set("sut", path))
	})
}

// listFormerFaults writes a row of 'chaos list --faults' for each former fault name.
func listFormerFaults(w io.Writer) {
	for _, d := range faults.Catalogue() {
		for _, old := range d.FormerNames() {
			_, _ = fmt.Fprintf(w, "%s\t%s\tformer name of %s\n", old, d.Group, d.Name) // Flush returns the first error
		}
	}
}

// measurementReplacement describes what replaces a measurement that 'chaos bench' no longer makes. It returns ""
// for any other name.
func measurementReplacement(measurement string) string {
	switch measurement {
	case "start", "up", "up-and-down", "restart":
		return "'chaos run starts' times starts and restarts, and 'chaos compare' compares them between builds"
	case "users", "import", "user-add":
		return "'chaos run user-add seed-import' tests adding and importing users, but not at that scale"
	case "connect", "memory-index", "memory-daemon", "checkers", "accounting", "checks":
		return "no command replaces it"
	}
	return ""
}

// translateBenchFlags keeps former command lines of 'chaos bench' working. It expands "--only traffic" to all
// loads, and rejects removed measurements with a pointer to their replacement.
func translateBenchFlags(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.Int("users", 0, "")
	hideFlag(cmd, "users")
	hideFlag(cmd, "repeats")
	addPreRun(cmd, func(args []string) ([]string, error) {
		only, ok := fl.Lookup("only").Value.(pflag.SliceValue)
		if !ok {
			panic("--only is a list")
		}
		names := slices.Clone(only.GetSlice())
		for _, name := range names {
			if instead := measurementReplacement(name); instead != "" {
				return nil, fmt.Errorf("bench no longer measures %q: %s", name, instead)
			}
			// TimedFaults keeps the names that select fault timings. They cannot be mixed with loads.
			if len(bench.TimedFaults(names...)) > 0 && len(bench.TimedFaults(name)) == 0 {
				return nil, fmt.Errorf("%q is not a fault: measure faults and loads in two runs", name)
			}
		}
		if fl.Changed("users") {
			printNotice(cmd, "--users has no effect, because bench no longer measures users: %s",
				measurementReplacement("users"))
		}
		if !slices.Contains(names, "traffic") {
			return args, nil
		}
		printNotice(cmd, "--only traffic is now the default: all loads")
		for _, load := range bench.Names() {
			names = append(names, load[0]) // the load's name
		}
		slices.Sort(names)
		return args, only.Replace(slices.DeleteFunc(slices.Compact(names), func(n string) bool { return n == "traffic" }))
	})
}

// benchFaults measures and prints the timing of faults, in the output format of release 5da7d72.
func benchFaults(ctx context.Context, f *benchFlags, out io.Writer) error {
	rows, err := bench.FaultTimes(ctx, f.opts, max(1, f.repeats))
	if f.run.JSON {
		return errors.Join(err, json.NewEncoder(out).Encode(struct {
			Backend     string            `json:"backend"`
			Environment string            `json:"environment"`
			Membershipd string            `json:"membershipd"`
			NATSServer  string            `json:"nats_server"`
			Rows        []bench.FaultTime `json:"rows"`
		}{f.opts.Backend.Name(), fmt.Sprintf("%d CPUs, %s", runtime.NumCPU(), runtime.Version()),
			f.opts.Membershipd.Version, f.opts.NATSServer.String(), rows}))
	}
	for _, r := range rows {
		switch {
		case r.Wanted == "": // no target
		case r.Met:
			r.Wanted += "  met"
		default:
			r.Wanted += "  MISSED"
		}
		_, _ = fmt.Fprintf(out, "%-24s  %s  %s\n", r.Name, r.Figure, r.Wanted)
	}
	return err
}

// copyMutantTable makes 'chaos mutants' also copy its result table to proofs/mutants, the former default of --out.
// If --out is given, the table is copied only when --copy-table-to is given too.
func copyMutantTable(cmd *cobra.Command) {
	to := cmd.Flags().String("copy-table-to", filepath.Join("proofs", "mutants"), "")
	copyFlag := hideFlag(cmd, "copy-table-to")
	out := cmd.Flags().Lookup("out")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if out.Changed && !copyFlag.Changed {
			return run(cmd, args)
		}
		from := out.Value.String()
		before, _ := os.Stat(filepath.Join(from, "mutants.json")) // nil before the first run
		err := run(cmd, args)
		// The table is replaced by a rename, so a new table is a different file.
		if after, statErr := os.Stat(filepath.Join(from, "mutants.json")); statErr != nil || os.SameFile(before, after) {
			return err // no table was written
		}
		return errors.Join(err, copyInto(*to, filepath.Join(from, "mutants.json"), filepath.Join(from, "mutants.md")))
	}
}

func copyInto(dir string, files ...string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(file)), b, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// listedMutant is a seeded bug as 'chaos mutants --list --json' shows it.
type listedMutant struct {
	regress.SeededBug

	Signs regress.Signatures `json:"signs"` // the former name of signatures
}

func toListedMutants(bugs []regress.SeededBug) []listedMutant {
	var out []listedMutant
	for _, b := range bugs {
		out = append(out, listedMutant{SeededBug: b, Signs: b.Signatures})
	}
	return out
}
