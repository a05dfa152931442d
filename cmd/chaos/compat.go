package main

// This file keeps the command lines of earlier releases working.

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

// addFormerNames adds the hidden flags, and translates former names among the arguments.
func addFormerNames(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "run":
			formerRunFlags(cmd, true)
			binaryFlag(cmd)
		case "soak", "matrix":
			formerRunFlags(cmd, true)
		case "shrink", "faults":
			formerRunFlags(cmd, false)
		case "bisect":
			formerScenarios(cmd, 0)
		case "compare":
			formerScenarios(cmd, 2) // after the two builds
		case "gate", "admit":
			aliasFlag(cmd, "subject", "build")
		case "bench":
			formerMeasurements(cmd)
		case "mutants":
			copyMutantTable(cmd)
		}
	}
}

// translate lets f change flags and arguments before the command looks at them.
func translate(cmd *cobra.Command, f func(args []string) ([]string, error)) {
	next, last := cmd.PreRunE, cmd.PreRun
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		args, err := f(args)
		switch {
		case err != nil:
			return err
		case next != nil:
			return next(cmd, args)
		case last != nil:
			last(cmd, args)
		}
		return nil
	}
}

func tell(cmd *cobra.Command, format string, a ...any) {
	cmd.PrintErrln("chaos: " + fmt.Sprintf(format, a...))
}

// hide keeps a flag out of the help.
func hide(cmd *cobra.Command, name string) *pflag.Flag {
	f := cmd.Flags().Lookup(name)
	f.Hidden = true
	return f
}

// aliasFlag makes old a second name of a flag.
func aliasFlag(cmd *cobra.Command, old, name string) {
	now := cmd.Flags().Lookup(name)
	was := &pflag.Flag{Name: old, Value: now.Value, DefValue: now.DefValue, NoOptDefVal: now.NoOptDefVal, Hidden: true}
	cmd.Flags().AddFlag(was)
	translate(cmd, func(args []string) ([]string, error) {
		if !was.Changed {
			return args, nil
		}
		if now.Changed {
			return nil, fmt.Errorf("--%s is the former name of --%s: give only one", old, name)
		}
		now.Changed = true // for the flags that exclude it
		tell(cmd, "--%s is now called --%s", old, name)
		return args, nil
	})
}

// formerRunFlags adds the former flags of a command that runs scenarios. chooses is whether users
// name the scenarios.
func formerRunFlags(cmd *cobra.Command, chooses bool) {
	aliasFlag(cmd, "any", "allow-quorum-loss")
	aliasFlag(cmd, "keep", "only-faults")
	if chooses {
		formerScenarios(cmd, 0)
	}
	names := cmd.Flags().String("scenario", "", "")
	hide(cmd, "scenario")
	translate(cmd, func(args []string) ([]string, error) {
		switch {
		case *names == "":
		case chooses:
			tell(cmd, "--scenario is now an argument: %s SCENARIO...", cmd.CommandPath())
			args = append(slices.Clone(args), *names)
		default:
			tell(cmd, "--scenario has no effect: '%s' has scenarios of its own", cmd.CommandPath())
		}
		return args, nil
	})
}

// formerScenarios replaces, in place, former names of scenarios in the arguments from the first on.
func formerScenarios(cmd *cobra.Command, first int) {
	translate(cmd, func(args []string) ([]string, error) {
		told := map[string]bool{}
		for i := first; i < len(args); i++ {
			words := strings.Split(args[i], ",")
			for j, word := range words {
				old := strings.TrimSpace(word)
				name := scenarios.CurrentName(old)
				if name == old {
					continue
				}
				if !told[old] {
					tell(cmd, "%s is now called %s", old, name)
				}
				words[j], told[old] = name, true
			}
			args[i] = strings.Join(words, ",")
		}
		return args, nil
	})
}

// binaryFlag adds --binary, which is --sut with the file of a membershipd.
func binaryFlag(cmd *cobra.Command) {
	fl := cmd.Flags()
	file := fl.String("binary", "", "")
	hide(cmd, "binary")
	translate(cmd, func(args []string) ([]string, error) {
		if *file == "" {
			return args, nil
		}
		if sut := fl.Lookup("sut").Value.String(); sut != string(cluster.Membershipd) {
			return nil, fmt.Errorf("--binary is a membershipd, and --sut is %s", sut)
		}
		if !program.IsFile(*file) || filepath.Base(*file) != string(cluster.Membershipd) {
			return nil, fmt.Errorf("--binary %q is not a file that is called %s", *file, cluster.Membershipd)
		}
		path, err := filepath.Abs(*file) // to --sut, the bare name means a build of this tree
		if err != nil {
			return nil, fmt.Errorf("--binary: %w", err)
		}
		tell(cmd, "--binary is now called --sut")
		// The simulation cannot run a program of this machine.
		if fl.Lookup("backend").Value.String() == "auto" && !program.IsModule(path) && !fl.Changed("dry-run") {
			if noEngine := docker.Available(cmd.Context()); noEngine != nil {
				err = fl.Set("backend", process.Name)
			}
		}
		return args, errors.Join(err, fl.Set("sut", path))
	})
}

// listFormerFaults adds a row for each former name to the list of faults.
func listFormerFaults(w io.Writer) {
	for _, d := range faults.Catalogue() {
		for _, old := range d.FormerNames() {
			_, _ = fmt.Fprintf(w, "%s\t%s\tformer name of %s\n", old, d.Group, d.Name) // Flush returns the first error
		}
	}
}

// insteadOf says what replaces a measurement that bench no longer makes, or "" for any other word.
func insteadOf(measurement string) string {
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

// formerMeasurements keeps the group "traffic" of bench, and explains measurements that are gone.
func formerMeasurements(cmd *cobra.Command) {
	fl := cmd.Flags()
	fl.Int("users", 0, "")
	hide(cmd, "users")
	hide(cmd, "repeats")
	translate(cmd, func(args []string) ([]string, error) {
		only, ok := fl.Lookup("only").Value.(pflag.SliceValue)
		if !ok {
			panic("--only is a list")
		}
		names := slices.Clone(only.GetSlice())
		for _, name := range names {
			if instead := insteadOf(name); instead != "" {
				return nil, fmt.Errorf("bench no longer measures %q: %s", name, instead)
			}
			if len(bench.TimedFaults(names...)) > 0 && len(bench.TimedFaults(name)) == 0 {
				return nil, fmt.Errorf("%q is no fault: measure faults and loads in two runs", name)
			}
		}
		if fl.Changed("users") {
			tell(cmd, "--users has no effect, because bench no longer measures users: %s", insteadOf("users"))
		}
		if !slices.Contains(names, "traffic") {
			return args, nil
		}
		tell(cmd, "--only traffic is now the default: all loads")
		for _, load := range bench.Names() {
			names = append(names, load[0])
		}
		slices.Sort(names)
		return args, only.Replace(slices.DeleteFunc(slices.Compact(names), func(n string) bool { return n == "traffic" }))
	})
}

// benchFaults prints the times of faults as release 5da7d72 did.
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
		if r.Wanted != "" {
			r.Wanted += map[bool]string{true: "  met", false: "  MISSED"}[r.Met]
		}
		_, _ = fmt.Fprintf(out, "%-24s  %s  %s\n", r.Name, r.Figure, r.Wanted)
	}
	return err
}

// copyMutantTable also puts the table of a run of mutants where the default of --out once was.
func copyMutantTable(cmd *cobra.Command) {
	to := cmd.Flags().String("copy-table-to", filepath.Join("proofs", "mutants"), "")
	asked, out, run := hide(cmd, "copy-table-to"), cmd.Flags().Lookup("out"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if out.Changed && !asked.Changed {
			return run(cmd, args)
		}
		from := out.Value.String()
		before, _ := os.Stat(filepath.Join(from, "mutants.json")) // nil before the first run
		err := run(cmd, args)
		if now, missing := os.Stat(filepath.Join(from, "mutants.json")); missing != nil || os.SameFile(before, now) {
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

func withSigns(all []regress.SeededBug) []listedMutant {
	var out []listedMutant
	for _, b := range all {
		out = append(out, listedMutant{b, b.Signatures})
	}
	return out
}
