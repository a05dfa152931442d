package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

var (
	errNotSimulated       = errors.New("the simulation cannot run programs for this system: add --backend process")
	errNoGoTests          = errors.New("the simulation runs no Go tests")
	errNotMetered         = errors.New("the simulation has no real processes to measure")
	errRaceNeedsProcesses = errors.New("--race needs child processes: leave --backend out")
)

// Backends lists the values of --backend besides "auto".
func Backends() []string { return backend.Names() }

// GOOS returns the system for which the programs of a backend are built, or "" for that of the host.
func GOOS(name string) string { return backend.Named(name).GOOS }

// Simulated reports whether a backend runs in virtual time, where one seed gives one run.
func Simulated(name string) bool { return backend.Named(name).Simulated }

// AutoBackend returns the backend that "auto" means for scenarios on this machine, and what it cannot do.
func AutoBackend(ctx context.Context) (name string, missing cluster.Capabilities) {
	b, _, _ := backend.Choose(ctx, backend.Auto, withoutContainers()) // a run says why it cannot begin
	return b.Name, b.Missing()
}

// withoutContainers is the backend for scenarios where no engine answers.
func withoutContainers() backend.Backend {
	if program.Available() != nil {
		return backend.Processes()
	}
	return backend.Simulation()
}

func (o *Options) checkBackend() error {
	if all := append([]string{backend.Auto}, Backends()...); !slices.Contains(all, o.Backend) {
		return fmt.Errorf("--backend %q is none of %s", o.Backend, strings.Join(all, ", "))
	}
	_, err := queue.ReadSetting() // how the backend's clusters share the machine
	return err
}

// chooseBackend chooses the backend of the options, and removes what dead runs have left.
func (s *session) chooseBackend(ctx context.Context, otherwise backend.Backend) error {
	if err := s.sweepFolders(ctx); err != nil {
		return err
	}
	name := s.opts.Backend
	if s.opts.Race && name == backend.Auto {
		name = backend.Processes().Name
	}
	if s.opts.Race && backend.Named(name).GOOS != "" {
		return errRaceNeedsProcesses
	}
	b, why, err := backend.Choose(ctx, name, otherwise)
	if err != nil {
		return err
	}
	if name == backend.Auto && s.experiment.plan != nil && Cannot(otherwise.Name, s.list[0]) == "" {
		if lacks := Cannot(b.Name, s.list[0]); lacks != "" && otherwise.CheckAvailable(ctx) == nil {
			b, why = otherwise, lacks
		}
	}
	if s.cfg.Backend = b.Name; why != "" {
		s.note("%s, not %s (%s)%s", b.Nodes, backend.All()[0].Nodes, why, s.leftOut())
	}
	if name == backend.Auto && b.Simulated && s.experiment.plan == nil {
		if advice := GateWithoutEngine(ctx); advice != "" {
			s.note("%s", advice)
		}
	}
	s.limitProcs(b.Size(ctx))
	if b.Simulated && (program.IsFile(s.opts.SUT) && !program.IsModule(s.opts.SUT) || s.opts.Previous != "") {
		return errNotSimulated
	}
	if err := s.sweep(ctx, "", "a dead run"); err != nil {
		return fmt.Errorf("remove what earlier runs left: %w", err)
	}
	if b.CheckMachine != nil { // after the sweep, which may have freed space
		if err := b.CheckMachine(); err != nil {
			return fmt.Errorf("this machine cannot run %s now: %w", b.Nodes, err)
		}
	}
	return nil
}

// GateWithoutEngine tells a user without a container engine how to get proofs that the gate accepts. It
// returns "" if this machine cannot run child processes.
func GateWithoutEngine(ctx context.Context) string {
	processes := backend.Processes()
	if processes.CheckAvailable(ctx) != nil {
		return ""
	}
	command := "chaos run --backend " + processes.Name
	if _, err := program.Source(); err == nil && !program.Packed() {
		command = "make gate BACKEND=" + processes.Name
	}
	advice := "the gate does not accept simulated runs, but child processes can pass it: '" + command + "'"
	if lack := processes.Missing().Missing(cluster.CapPowerFail); lack != "" {
		advice += "; they also need FUSE for power and disk faults, but " + lack
	}
	return advice
}

func (s *session) backend() backend.Backend { return backend.Named(s.cfg.Backend) }

func (s *session) sweep(ctx context.Context, runID, who string) error {
	if s.backend().Sweep == nil {
		return nil
	}
	removed, err := s.backend().Sweep(ctx, runID)
	if removed != "" {
		s.note("removed what %s had left: %s", who, removed)
	}
	return err
}

// sweepOwn removes what this run may have left, whatever happened to the suite.
func (s *session) sweepOwn(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := s.sweep(ctx, s.cfg.RunID, "scenarios"); err != nil {
		s.sweepErr = fmt.Errorf("not everything of this run could be removed (%w); run 'chaos sweep'", err)
		s.note("%v", s.sweepErr)
	}
}

// sweepFolders removes the folders of dead runs, whatever backend they used.
func (s *session) sweepFolders(ctx context.Context) error {
	rep, err := SweepFolders(ctx)
	if err != nil {
		return err
	}
	if rep.Directories > 0 {
		s.note("removed %s left by a killed run", english.Plural(rep.Directories, "folder", ""))
	}
	return nil
}

// Cannot returns why the backend with a name cannot run a scenario on this machine, or "".
func Cannot(name string, sc engine.Scenario) string {
	b := backend.Named(name)
	switch {
	case b.Name == "":
		return fmt.Sprintf("no backend is called %q", name)
	case sc.Mode.NoCluster && b.Simulated:
		return errNoGoTests.Error()
	case sc.Mode.MeasuresCost && b.Simulated:
		return errNotMetered.Error()
	case sc.Mode.SystemdHosts && b.OpenHosts == nil:
		return "needs hosts with systemd, which run in containers"
	case sc.Mode.SystemdHosts && b.WhyNoHosts() != "":
		return b.WhyNoHosts()
	}
	return sc.Applies(cmp.Or(sc.Only, engine.DefaultKind), b.Missing())
}

// ProcessesStandIn reports whether child processes can play a scenario that the containers of a backend cannot.
func ProcessesStandIn(name string, sc engine.Scenario) bool {
	b := backend.Named(name)
	return b.WhyNoHosts != nil && b.GOOS == runtime.GOOS && Cannot(backend.Processes().Name, sc) == ""
}

// meetNeeds says before anything is built what containers lack on this host. Unless they were asked for, a
// scenario that child processes can play runs on those.
func (s *session) meetNeeds() {
	b, processes := s.backend(), backend.Processes()
	if b.WhyNoHosts == nil {
		return // see leftOut
	}
	byNote := map[string][]string{}
	for _, sc := range s.list {
		why, fate := Cannot(b.Name, sc), "cannot run"
		mayMove := s.opts.Backend == backend.Auto && ProcessesStandIn(b.Name, sc)
		if why == "" && mayMove {
			why = onlyProcessesCountSyncs(sc, b.Missing(), processes.Missing())
		}
		if why == "" {
			continue
		}
		if mayMove {
			s.cfg.OnProcesses, fate = append(s.cfg.OnProcesses, sc.Name), "on "+processes.Nodes
		}
		note := fate + ", because " + cmp.Or(b.Missing().Missing(sc.Needs...), why)
		byNote[note] = append(byNote[note], sc.Name)
	}
	for _, note := range slices.Sorted(maps.Keys(byNote)) {
		text, command, found := strings.Cut(note, " sudo ")
		s.note("%s: %s", strings.Join(byNote[note], ", "), text)
		if found && !s.opts.JSON {
			_, _ = fmt.Fprintln(s.out, "           sudo", command) // on one line, so that it can be pasted
		}
	}
}

// onlyProcessesCountSyncs returns why containers cannot count the syncs that sc measures, provided that child processes
// can. Otherwise it returns "". The arguments are the capabilities that each backend lacks.
//
// The FUSE file system counts the syncs. A scenario that measures costs also runs without FUSE and leaves those figures
// out, so in such containers a build that syncs twice as often would pass the gate.
func onlyProcessesCountSyncs(sc engine.Scenario, containersLack, processesLack cluster.Capabilities) string {
	if !sc.Mode.MeasuresCost || !sc.Cluster.PowerFS || processesLack.Missing(cluster.CapPowerFail) != "" {
		return ""
	}
	return containersLack.Missing(cluster.CapPowerFail)
}

// leftOut names the scenarios that the backend cannot run, if there are any.
func (s *session) leftOut() string {
	var names []string
	hint, simulation := "", backend.Simulation().Name
	for _, sc := range s.list {
		if Cannot(s.cfg.Backend, sc) == "" {
			continue
		}
		names = append(names, sc.Name)
		if Cannot(simulation, sc) == "" {
			hint = " (try --backend " + simulation + ")"
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ". Not run: " + strings.Join(names, ", ") + hint
}
