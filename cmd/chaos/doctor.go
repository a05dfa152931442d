package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// finding is one line of 'chaos doctor'.
type finding struct {
	What string `json:"what"`
	OK   bool   `json:"ok"`
	Note string `json:"note"`
	How  string `json:"mechanism,omitempty"` // what makes a fault here
}

func doctorCmd() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "doctor", Short: "Say what this machine can do: tools, engine, kernel, each fault and each scenario",
		Args:    cobra.NoArgs,
		Example: "  chaos doctor\n  chaos doctor --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			fs := examine(cmd.Context())
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(fs)
			}
			tw := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 2, 2, ' ', 0)
			for _, f := range fs {
				note := f.Note
				if f.How != "" {
					note += " [" + f.How + "]"
				}
				_, _ = fmt.Fprintf(tw, "%s\t%s\t%s\n", map[bool]string{true: "ok", false: "NO"}[f.OK], f.What, note)
			}
			return tw.Flush()
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func examine(ctx context.Context) []finding {
	source := tree()
	fs := []finding{toolchain(), source}
	if err := program.CheckSimulation(ctx); err != nil {
		fs = append(fs, line("simulation", false, err.Error()))
	}
	backend, have := runner.AutoBackend(ctx)
	instead := "; scenarios run as child processes"
	if runner.Simulated(backend) {
		instead = "; scenarios run in the simulation"
	}
	engine, err := docker.Engine(ctx)
	if err == nil {
		err = docker.Available(ctx)
	}
	if err != nil {
		fs = append(fs, line("Docker engine", false, err.Error()+instead))
	} else {
		fs = append(fs, line("Docker engine", true, engine), owned())
	}
	fs = append(fs, line("processors", runtime.NumCPU() >= 2,
		fmt.Sprintf("%d; a cluster of three wants 2 or more", runtime.NumCPU())))
	for _, e := range faults.Definitions() {
		why := have.Missing(e.Needs()...)
		f := finding{What: "fault " + e.Name, OK: why == "", Note: e.Doc}
		if why != "" {
			f.Note = "NOT RUN here: " + why
		} else if !runner.Simulated(backend) {
			f.How = e.Mechanism
		}
		fs = append(fs, f)
	}
	for _, s := range scenarios.All() {
		why := runner.Cannot(backend, s)
		note := s.Doc
		if why != "" {
			note = "NOT RUN here: " + why
		}
		fs = append(fs, line("scenario "+s.Name+" ("+backend+")", why == "", note))
	}
	return fs
}

func line(what string, ok bool, note string) finding { return finding{What: what, OK: ok, Note: note} }

func toolchain() finding {
	path, err := exec.LookPath("go")
	if err != nil {
		return line("Go toolchain", false, "'go' is not on PATH; it builds other versions of nats-server")
	}
	return line("Go toolchain", true, path)
}

func tree() finding {
	if program.Packed() {
		return line("source tree", true, "not needed: this release contains what it starts")
	}
	if err := program.Available(); err != nil {
		return line("source tree", false, err.Error()+"; until then a given nats-server is tested, as child processes")
	}
	dir, err := program.Source()
	if err != nil {
		dir = "not needed: this program contains its source, and builds what it starts with Go"
	}
	return line("source tree", true, dir)
}

// owned reports whether the kernel removes nftables tables when their owner dies. Linux 5.12 and
// later do.
func owned() finding {
	const what = "kernel heals partitions (owned nftables tables, Linux 5.12)"
	release := runner.Environment(0).Kernel
	major, rest, _ := strings.Cut(release, ".")
	minor, _, _ := strings.Cut(rest, ".")
	a, errA := strconv.Atoi(major)
	b, errB := strconv.Atoi(minor)
	if errA != nil || errB != nil {
		return line(what, false, "this is not Linux, or its release cannot be read: the engine's own kernel decides, and "+
			"the agent refuses where it cannot")
	}
	return line(what, a > 5 || a == 5 && b >= 12, "Linux "+release)
}
