package executor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file builds the previous version of the server on demand, for the scenarios that upgrade from it or compare with
// it.

// AddPrevious builds the previous version of the server and adds it to cfg, if s needs that version and cfg lacks it.
// Upgrade scenarios start from it, and cost measurements compare with it. AddPrevious returns the path of the new
// binary, or "" if it built none. A build error is stored in cfg.NoPrevious, and the scenario is then reported as not
// run. say receives progress messages.
func AddPrevious(ctx context.Context, cfg *suite.Config, s engine.Scenario, say func(string)) string {
	current := cfg.Build
	if s.Mode.NegativeControl { // a negative control runs against plain nats-server
		current = cfg.NATSServer
	}
	built := slices.ContainsFunc(cfg.Previous, func(p suite.Binary) bool { return p.Kind == current.Kind })
	needed := s.Mode.FromPreviousBuild || s.Mode.MeasuresCost
	if !needed || built {
		return ""
	}
	say("building the version that upgrades begin with")
	previous, err := program.Previous(ctx, current.Resolve(),
		program.Options{Source: cfg.Source, GOOS: backend.Named(cfg.Backend).GOOS, Race: current.Race})
	if err != nil {
		cfg.NoPrevious = err.Error()
		say(fmt.Sprintf("no previous build of %s: %v", current.Kind, err))
		return ""
	}
	UsePrevious(cfg, previous, say)
	return previous.Path
}

// UsePrevious adds from to cfg as the build that upgrade scenarios start from.
func UsePrevious(cfg *suite.Config, from cluster.Build, say func(string)) {
	cfg.Previous = append(slices.Clip(cfg.Previous), suite.Binary{Build: from, File: from.Path})
	origin := from.Source
	if from.StandsInFor != "" { // the build is a substitute for the version that this field names
		origin = "the present source, in place of " + from.StandsInFor
	}
	// %.19s keeps "sha256:" and 12 digits of the digest.
	say(fmt.Sprintf("upgrades begin with %s %s (%.19s) from %s", from.Kind, from.Version, from.Digest, origin))
}

// withPrevious returns cfg with the previous version that s needs, if any, and with that version's image. The build is
// put off until here because it takes about a minute, which should not delay the first scenarios of a run.
func withPrevious(ctx context.Context, cfg suite.Config, s engine.Scenario, progress func(engine.Progress)) (
	suite.Config, error) {
	if cfg.NoPrevious != "" { // an earlier build has failed
		return cfg, nil
	}
	path := AddPrevious(ctx, &cfg, s, func(text string) {
		if progress != nil {
			progress(engine.Progress{Scenario: s.Name, Phase: text})
		}
	})
	if cfg.NoPrevious != "" {
		return cfg, ctx.Err()
	}
	b := backend.Named(cfg.Backend)
	if path == "" || b.Prepare == nil { // nothing new was built, or the backend needs no image
		return cfg, nil
	}
	prepared, err := b.Prepare(ctx, backend.Helpers{Agent: cfg.Agent, Pause: cfg.Pause}, []string{path})
	if err != nil {
		return cfg, err
	}
	// Merge into the new map, because the caller's cfg shares the old one.
	maps.Copy(prepared.Images, cfg.Env.Images)
	cfg.Env.Images = prepared.Images
	return cfg, nil
}
