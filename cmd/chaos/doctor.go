package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// finding is one line of 'chaos doctor --all'.
type finding struct {
	What string `json:"what"`
	OK   bool   `json:"ok"`
	Note string `json:"note"`
	How  string `json:"mechanism,omitempty"` // what makes a fault here
}

// An ability is a fault or a scenario.
type ability struct {
	finding

	name        string
	lack        string // the same for all that lack the same; "" for none
	onProcesses bool   // a run plays it on child processes instead
}

// An examination is what this machine can do.
type examination struct {
	backend           string
	machine           []finding
	faults, scenarios []ability
}

func doctorCmd() *cobra.Command {
	var asJSON, all bool
	cmd := &cobra.Command{
		Use: "doctor", Short: "Check which scenarios this machine can run, and what to install",
		Args:    cobra.NoArgs,
		Example: "  chaos doctor\n  chaos doctor --all\n  chaos doctor --json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			x := examine(cmd.Context())
			switch out := cmd.OutOrStdout(); {
			case asJSON:
				return json.NewEncoder(out).Encode(x.findings())
			case all:
				return x.printAll(out)
			default:
				return x.printSummary(out)
			}
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with each fault and scenario")
	cmd.Flags().BoolVar(&all, "all", false, "list each fault with its mechanism, and each scenario")
	return cmd
}

func examine(ctx context.Context) examination {
	backend, have := runner.AutoBackend(ctx)
	x := examination{backend: backend, machine: examineMachine(ctx, backend)}
	for _, e := range faults.Definitions() {
		why := have.Missing(e.Needs()...)
		a := ability{finding: canRun("fault "+e.Name, e.Doc, why), name: e.Name, lack: why}
		if a.OK && !runner.Simulated(backend) {
			a.How = e.Mechanism
		}
		x.faults = append(x.faults, a)
	}
	for _, s := range scenarios.All() {
		why := runner.Cannot(backend, s)
		a := ability{finding: canRun("scenario "+s.Name+" ("+backend+")", s.Doc, why), name: s.Name}
		if !a.OK {
			a.lack = cmp.Or(have.Missing(s.Needs...), why)
			a.onProcesses = runner.ProcessesStandIn(backend, s)
		}
		x.scenarios = append(x.scenarios, a)
	}
	return x
}

func examineMachine(ctx context.Context, backend string) []finding {
	fs := []finding{toolchain(), tree()}
	if err := program.CheckSimulation(ctx); err != nil {
		fs = append(fs, line("simulation", false, err.Error()))
	}
	instead := "; scenarios run as child processes"
	if runner.Simulated(backend) {
		instead = "; scenarios run in the simulation"
	}
	engine, err := docker.Engine(ctx)
	if err == nil {
		err = docker.Available(ctx)
	}
	if err != nil {
		fs = append(fs, line("Docker engine", false, err.Error()+instead+toGetEngine(ctx, err)))
	} else {
		fs = append(fs, line("Docker engine", true, engine), owned())
	}
	if advice := runner.GateWithoutEngine(ctx); advice != "" && runner.Simulated(backend) {
		fs = append(fs, line("gate", false, advice))
	}
	fs = append(fs, line("processors", runtime.NumCPU() >= 2,
		fmt.Sprintf("%d; a three-node cluster needs at least 2", runtime.NumCPU())))
	if procs, size := runner.BackendProcs(ctx, backend); size != "" {
		fs = append(fs, engineSize(size, procs, runner.MachineProcs()))
	}
	return fs
}

// engineSize says how many clusters run in parallel, and whether the engine is what limits them.
func engineSize(size string, procs, hostProcs int) finding {
	note := fmt.Sprintf("%s; up to %s can run at once", size, english.Plural(procs, "cluster", ""))
	if procs < hostProcs {
		note += fmt.Sprintf("; a larger engine would allow up to %d on this host", hostProcs)
	}
	return line("engine size", true, note)
}

// toGetEngine names the command that provides the usual engine of Linux, unless the user has chosen another.
func toGetEngine(ctx context.Context, lack error) string {
	chosen := os.Getenv("DOCKER_HOST")+os.Getenv("DOCKER_CONTEXT") != ""
	if runtime.GOOS != "linux" || chosen || !errors.Is(lack, docker.ErrNoEngine) {
		return ""
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", "/var/run/docker.sock")
	if err == nil {
		_ = conn.Close() // nothing was sent
		return ""
	}
	if errors.Is(err, os.ErrPermission) {
		return `; run this, and log in again: sudo usermod -aG docker "$USER"`
	}
	if _, err := exec.LookPath("dockerd"); err == nil {
		return "; to start the engine: sudo systemctl start docker"
	}
	return "; to install one: sudo apt-get install docker.io"
}

func canRun(what, doc, whyNot string) finding {
	if whyNot != "" {
		return line(what, false, "NOT RUN here: "+whyNot)
	}
	return line(what, true, doc)
}

func line(what string, ok bool, note string) finding { return finding{What: what, OK: ok, Note: note} }

func toolchain() finding {
	path, err := exec.LookPath("go")
	if err != nil {
		return line("Go toolchain", false, "'go' is not on PATH; it is needed to build other versions of nats-server; "+
			"to install it, see https://go.dev/doc/install")
	}
	return line("Go toolchain", true, path)
}

func tree() finding {
	if program.Packed() {
		return line("source tree", true, "not needed: this release includes the programs that it runs")
	}
	if err := program.Available(); err != nil {
		return line("source tree", false, err.Error()+"; without Go, chaos can only test a nats-server binary that you "+
			"supply, as child processes")
	}
	dir, err := program.Source()
	if err != nil {
		dir = "not needed: this program contains its source, and uses Go to build the programs that it runs"
	}
	return line("source tree", true, dir)
}

// owned reports whether the kernel removes nftables tables when their owner dies. Linux 5.12 and
// later do.
func owned() finding {
	const what = "automatic partition cleanup (needs Linux 5.12 for owned nftables tables)"
	release := runner.Environment(0).Kernel
	major, rest, _ := strings.Cut(release, ".")
	minor, _, _ := strings.Cut(rest, ".")
	a, errA := strconv.Atoi(major)
	b, errB := strconv.Atoi(minor)
	if errA != nil || errB != nil {
		return line(what, false, "unknown, because this is not Linux or its version cannot be read; the fault agent "+
			"refuses partitions if the Docker engine's kernel is too old")
	}
	return line(what, a > 5 || a == 5 && b >= 12, "Linux "+release)
}
