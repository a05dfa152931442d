package suite

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/sut/cluster"
)

// Select finds the scenarios that the configuration names, in its order.
func (c Config) Select() ([]engine.Scenario, error) {
	byName := map[string]engine.Scenario{}
	for _, s := range scenarios.All() {
		byName[s.Name] = s
	}
	var list []engine.Scenario
	for _, n := range c.Scenarios {
		s, ok := byName[n]
		if !ok {
			return nil, fmt.Errorf("the run's configuration names an unknown scenario %q", n)
		}
		list = append(list, s)
	}
	return list, nil
}

// Open connects to the backend. The caller closes Settings.Backend.
func (c Config) Open(ctx context.Context, log *slog.Logger) (engine.Settings, error) {
	set := engine.Settings{
		Build: c.Build.Resolve(), NATSServer: c.NATSServer.Resolve(), Previous: map[cluster.Kind]cluster.Build{},
		NoPrevious: c.NoPrevious, Source: c.Source,
		RunID: c.RunID, OutDir: c.OutDir, Seed: c.Seed, Full: c.Full, Random: c.Random, Sync: c.Sync,
		FileSystem: c.FileSystem,
		Harness:    c.Harness, Plan: c.Plan, Env: c.Env, Log: log,
	}
	for _, p := range c.Previous {
		set.Previous[p.Kind] = p.Resolve()
	}
	set.Builds = map[string]cluster.Build{}
	for name, b := range c.Builds {
		set.Builds[name] = b.Resolve()
	}
	b := backend.Named(c.Backend)
	if b.Open == nil {
		return set, fmt.Errorf("no backend is called %q", c.Backend)
	}
	var err error
	set.Hosts = b.OpenHosts
	set.Backend, err = b.Open(ctx, backend.Helpers{Agent: c.Agent, Pause: c.Pause, PowerFS: c.PowerFS})
	return set, err
}
