package executor

import (
	"context"
	"maps"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/backend"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster/program"
)

// withPrevious builds what an upgrade starts from, unless the run has done or tried that. Compiling another
// nats-server takes a minute, for which the first scenarios of a run should not wait.
func withPrevious(ctx context.Context, cfg suite.Config, s engine.Scenario, progress func(engine.Progress)) (
	suite.Config, error) {
	to, b := cfg.Build, backend.Named(cfg.Backend)
	if s.Control {
		to = cfg.NATSServer
	}
	built := slices.ContainsFunc(cfg.Previous, func(p suite.Binary) bool { return p.Kind == to.Kind })
	if !s.Upgrade || built || cfg.NoPrevious != "" {
		return cfg, nil
	}
	if progress != nil {
		progress(engine.Progress{Scenario: s.Name, Phase: "building the version that it upgrades from"})
	}
	from, err := program.Previous(ctx, to.Resolve(), program.Options{Source: cfg.Source, GOOS: b.GOOS, Race: to.Race})
	if err != nil {
		cfg.NoPrevious = err.Error() // the scenario is reported as not run
		return cfg, ctx.Err()
	}
	cfg.Previous = []suite.Binary{{Build: from, File: from.Path}}
	if b.Prepare == nil {
		return cfg, nil
	}
	prepared, err := b.Prepare(ctx, backend.Helpers{Agent: cfg.Agent, Pause: cfg.Pause}, []string{from.Path})
	if err != nil {
		return cfg, err
	}
	maps.Copy(prepared.Images, cfg.Env.Images)
	cfg.Env.Images = prepared.Images
	return cfg, nil
}
