package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/app/compose"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Experiment is a scenario that is not in the catalogue. It tests nats-server, unless Scenario.Only
// says otherwise.
type Experiment struct {
	Scenario engine.Scenario
	Server   string   // see [program.Server]
	Previous string   // the server that an upgrade begins with; "" for none
	Notes    []string // about the user's configuration

	// For the simulation, where the harness reads the scenario from its plan. Nil if it cannot run
	// there.
	File  json.RawMessage
	Files map[string][]byte

	plan     *plan.Plan    // that the scenario was made of; nil for none
	machines []app.Machine // of its applications, once they are built for the simulation
	project  *compose.Project
}

// RunExperiment runs the scenario in this process, and reports as [Run] does. It needs neither the
// source tree nor, with a given program, a Go toolchain.
func RunExperiment(ctx context.Context, o *Options, out io.Writer, x Experiment) error {
	_, err := runExperiment(ctx, o, out, x)
	return err
}

func runExperiment(ctx context.Context, o *Options, out io.Writer, x Experiment) ([]reports.Proof, error) {
	if err := o.checkBackend(); err != nil {
		return nil, err
	}
	if o.Backend != backend.Auto {
		if err := x.checkStepsSupported(o.Backend); err != nil {
			return nil, err
		}
	}
	s := newSession(o, out)
	defer s.close()
	s.kind, s.named = cmp.Or(x.Scenario.Only, cluster.NATSServer), true
	o.SUT, s.list, s.experiment = string(s.kind), []engine.Scenario{x.Scenario}, x
	if !o.Seeded {
		o.Seed, o.Seeded = newSeed(), true
	}
	if o.DryRun {
		return nil, s.printPlans()
	}
	if err := s.prepareExperiment(ctx, x); err != nil {
		return nil, err
	}
	runErr := s.execute(ctx)
	s.sweepOwn(ctx)
	return s.report(ctx, runErr, time.Since(s.began))
}

func (s *session) prepareExperiment(ctx context.Context, x Experiment) error {
	o := s.opts
	out, err := filepath.Abs(o.Out)
	if err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	s.cfg = suite.Config{RunID: newRunID(), Seed: o.Seed, OutDir: out}
	s.cfg.Plan = reports.Plan{Run: s.cfg.RunID, Scenarios: []string{s.list[0].Name}}
	if err := s.checkOut(); err != nil {
		return err
	}
	if err := s.lockOut(ctx); err != nil {
		return err
	}
	if err := s.findSource(); err != nil {
		return err
	}
	otherwise := backend.Processes()
	if x.File != nil && !program.IsFile(x.Server) && Cannot(otherwise.Name, x.Scenario) != "" {
		otherwise = backend.Simulation()
	}
	if err := s.chooseBackend(ctx, otherwise); err != nil {
		return err
	}
	if err := x.checkStepsSupported(s.cfg.Backend); err != nil {
		return err
	}
	for _, note := range x.Notes {
		s.note("%s", note)
	}
	if err := s.buildExperiment(ctx, x); err != nil {
		return err
	}
	return s.recordRunStart()
}

// buildExperiment makes the server, and the harness's helpers that the backend needs.
func (s *session) buildExperiment(ctx context.Context, x Experiment) error {
	opts := s.buildOptions()
	if err := s.buildApps(ctx, &s.experiment, &s.list[0]); err != nil {
		return err
	}
	var b cluster.Build
	var err error
	if x.plan != nil && x.plan.Mutant != "" {
		b, err = program.Mutant(ctx, x.plan.Mutant, opts)
	} else {
		b, err = server(ctx, x.Server, opts)
	}
	if err != nil {
		return err
	}
	if err := s.buildNamed(ctx); err != nil {
		return err
	}
	if x.Previous != "" {
		p, err := server(ctx, x.Previous, opts)
		if err != nil {
			return err
		}
		s.cfg.Previous = []suite.Binary{{Build: p, File: p.Path}}
		s.note("the upgrade begins with %s", p)
	}
	s.cfg.Build = suite.Binary{Build: b, File: b.Path}
	s.cfg.NATSServer = s.cfg.Build
	if err := s.buildHelpers(ctx, opts, s.list[0].Cluster.PowerFS && !s.backend().Simulated); err != nil {
		return err
	}
	nodes := "1 node"
	if n := len(s.list[0].Layout().Members()); n > 1 {
		nodes = fmt.Sprint(n, " nodes")
	}
	s.note("seed %d, %s of %s, proofs in %s", s.cfg.Seed, nodes, b, s.opts.Out)
	return s.describe(ctx)
}
