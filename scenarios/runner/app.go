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

// This file builds the user's applications for an experiment: Go packages, and the services of a Docker Compose
// project.
//
// One test has three forms:
//   - The plan ([plan.Plan]) describes it as data: topology, steps and applications. It is read from the user's file.
//   - The scenario ([engine.Scenario]) is what the engine executes. [plan.Plan.Scenario] derives it from the plan, so
//     it must be derived again whenever the plan changes.
//   - The [Experiment] holds the plan, the scenario and the build results while a session (one invocation of the
//     runner) prepares the run.
//
// The backend is where the nodes run: containers, child processes or the simulation. In the simulation the harness
// itself runs inside the simulated world, and must be handed its own copy of the plan and of the files that the plan
// names.

// buildApps builds an experiment's applications for the session's backend. It stores the results in x, and replaces *sc
// with a scenario that uses them.
func (s *session) buildApps(ctx context.Context, x *Experiment, sc *engine.Scenario) (err error) {
	if x.plan == nil || x.plan.App == nil {
		return nil
	}
	if err := s.buildComposeImages(ctx, x); err != nil {
		return err
	}
	// Build returns an application config that names the compiled binaries. For the simulation it also returns one
	// simulated machine per application instance, which x.machines passes on to the simulator.
	p := *x.plan
	if p.App, x.machines, err = p.App.Build(ctx, s.buildOptions()); err != nil {
		return err
	}
	*sc = p.Scenario()
	if s.backend().Simulated {
		s.note("%s", app.SimulatedEnvNote) // warns that the user's environment is not inherited
		// Encode the plan again, now that it names the binaries. x.File is the plan as JSON, and x.Files holds the contents
		// of the files that the plan refers to, such as credentials, by path.
		x.File, x.Files, err = p.JSONAndFiles()
	}
	return err
}

// ReadCompose reads a Compose project for 'chaos init'. It works even if the project's .env file is missing. paths and
// profiles are as for 'docker compose -f' and '--profile'. If text is not nil, it replaces the first file's content.
func ReadCompose(ctx context.Context, paths, profiles []string, text []byte) (*compose.Source, error) {
	return compose.Preview(ctx, paths, profiles, text)
}

type (
	// ImageReader builds and reads the images of a Compose project for 'chaos init'.
	ImageReader = compose.ImageReader
	// Image holds the settings with which an image starts a container.
	Image = compose.Image
)

// withComposeServices returns p with the services of its Compose project added as applications, and that project. The
// project is nil if p has none.
func withComposeServices(ctx context.Context, p plan.Plan) (plan.Plan, *compose.Project, error) {
	if p.App == nil || p.App.Compose == nil {
		return p, nil, nil
	}
	settings := p.App.Compose
	source, err := compose.Read(ctx, settings.Files, settings.Profiles, nil /* no replacement text */, settings.Without...)
	if err != nil {
		return p, nil, fmt.Errorf("read the Compose project: %w", err)
	}
	// ForTest refuses a project that could touch the user's own data, maps its NATS services to the cluster's initial
	// nodes, and adds each other service as an application.
	var project *compose.Project
	if p.App, project, err = source.ForTest(*p.App, p.Layout().Members()); err != nil {
		return p, nil, err
	}
	return p, project, p.Check() // only now can the service names in the plan be validated
}

// buildComposeImages builds the images of the experiment's Compose project, if it has one.
func (s *session) buildComposeImages(ctx context.Context, x *Experiment) error {
	if x.project == nil {
		return nil
	}
	// The test replaces each NATS service with a relay container that forwards connections to the cluster. Relays run
	// the static helper binary from docker/pause, which program.Pause builds. (It has nothing to do with the pause fault.)
	opts := s.buildOptions()
	opts.Race = false // the race detector needs a C library, and the binary must be static
	relayBinary, err := program.Pause(ctx, opts)
	if err != nil {
		return err
	}
	agentBinary, err := program.Agent(ctx, opts)
	if err != nil {
		return err
	}
	s.note("building the images of your Compose project")
	return x.project.Build(ctx, relayBinary, agentBinary)
}
