package runner

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/app/compose"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster/program"
)

// buildApps builds an experiment's applications for the session's backend. It stores the results in x, and replaces *sc
// with a scenario that uses them.
func (s *session) buildApps(ctx context.Context, x *Experiment, sc *engine.Scenario) (err error) {
	if x.plan == nil || x.plan.App == nil {
		return nil
	}
	if err := s.buildComposeImages(ctx, x); err != nil {
		return err
	}
	p := *x.plan
	if p.App, x.machines, err = p.App.Build(ctx, s.buildOptions()); err != nil {
		return err
	}
	*sc = p.Scenario()
	if s.backend().Simulated {
		s.note("%s", app.SimulatedEnvNote)
		x.File, x.Files, err = p.JSONAndFiles()
	}
	return err
}

// ReadCompose reads a Compose project for 'chaos init'. It works even if the project's .env file is missing.
func ReadCompose(ctx context.Context, paths, profiles []string, text []byte) (*compose.Source, error) {
	return compose.Preview(ctx, paths, profiles, text)
}

// withComposeServices returns p with the services of its Compose project added as applications, and that project. The
// project is nil if p has none.
func withComposeServices(ctx context.Context, p plan.Plan) (plan.Plan, *compose.Project, error) {
	if p.App == nil || p.App.Compose == nil {
		return p, nil, nil
	}
	source, err := compose.Read(ctx, p.App.Compose.Files, p.App.Compose.Profiles, nil, p.App.Compose.Without...)
	if err != nil {
		return p, nil, fmt.Errorf("read the Compose project: %w", err)
	}
	var project *compose.Project
	if p.App, project, err = source.ForTest(*p.App, p.Layout().Members()); err != nil {
		return p, nil, err
	}
	return p, project, p.Check()
}

// buildComposeImages builds the images of the experiment's Compose project, if it has one.
func (s *session) buildComposeImages(ctx context.Context, x *Experiment) error {
	if x.project == nil {
		return nil
	}
	opts := s.buildOptions()
	opts.Race = false // the race detector needs a C library
	pause, err := program.Pause(ctx, opts)
	if err != nil {
		return err
	}
	s.note("building the images of your Compose project")
	return x.project.Build(ctx, pause)
}
