package runner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/internal/run/executor"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
	"github.com/unibus/unibus/sut/cluster/program"
)

// buildOptions are those for programs of the backend.
func (s *session) buildOptions() program.Options {
	return program.Options{Source: s.cfg.Source, GOOS: s.backend().GOOS, Race: s.opts.Race, Log: noteWriter(s.note)}
}

// server builds a server as an experiment or --sut names it.
func server(ctx context.Context, name string, opts program.Options) (cluster.Build, error) {
	if opts.GOOS == program.Simulated && program.IsFile(name) && !program.IsModule(name) {
		return cluster.Build{}, errNotSimulated
	}
	return program.Named(ctx, name, opts)
}

// buildNamed makes the builds that nodes and steps of the scenarios name.
func (s *session) buildNamed(ctx context.Context) error {
	opts := s.buildOptions()
	s.cfg.Builds = map[string]suite.Binary{}
	for _, sc := range s.list {
		for _, name := range sc.Cluster.Builds {
			if _, built := s.cfg.Builds[name]; built || Cannot(s.cfg.Backend, sc) != "" {
				continue
			}
			b, err := server(ctx, name, opts)
			if err != nil {
				return err
			}
			s.cfg.Builds[name] = suite.Binary{Build: b, File: b.Path}
		}
	}
	return nil
}

// build makes the binaries, and on Docker their images, once for all processes of the suite.
func (s *session) build(ctx context.Context) error {
	opts, began := s.buildOptions(), time.Now()
	sub, err := program.Resolve(ctx, s.opts.SUT, opts)
	if err != nil {
		return err
	}
	// The founding scenarios need neither plain nats-server nor disks that fail.
	plain, more := sub, !s.quickStart || countCoreScenarios(s.list) < len(s.list)
	if more {
		release := program.LatestServer
		if sub.Selected {
			release = sub.Embeds
		}
		if plain, err = program.Server(ctx, release, opts); err != nil {
			return err
		}
	}
	s.cfg.Build, s.cfg.NATSServer = suite.Binary{Build: sub, File: sub.Path}, suite.Binary{Build: plain, File: plain.Path}
	if err := s.buildHelpers(ctx, opts, more && !s.backend().Simulated); err != nil {
		return err
	}
	if err := s.buildPrevious(ctx); err != nil {
		return err
	}
	if err := s.buildNamed(ctx); err != nil {
		return err
	}
	s.note("built %s (%s) in %v", sub.Name(), short(sub.Digest), time.Since(began).Round(time.Second))
	return s.describe(ctx)
}

// buildHelpers makes the programs that run beside a node.
func (s *session) buildHelpers(ctx context.Context, opts program.Options, powerFS bool) (err error) {
	if s.backend().HasAgent {
		if s.cfg.Agent, err = program.Agent(ctx, opts); err != nil {
			return err
		}
		if s.cfg.Pause, err = program.Pause(ctx, opts); err != nil {
			return err
		}
	}
	if powerFS && program.Available() == nil && host.Unavailable() == "" {
		s.cfg.PowerFS, err = program.PowerFS(ctx, opts)
	}
	return err
}

// sayMissingHistory tells before the first build that the daemon's upgrade cannot begin with the last release.
func (s *session) sayMissingHistory(ctx context.Context) {
	upgrades := slices.ContainsFunc(s.list, func(sc engine.Scenario) bool {
		return sc.Mode.FromPreviousBuild && !sc.Mode.NegativeControl
	})
	if !upgrades || s.kind != engine.DefaultKind || s.opts.Previous != "" {
		return
	}
	if err := program.CheckHistory(ctx, program.LastRelease, s.buildOptions()); err != nil {
		s.note("no real upgrade is tested: %v, or name the deployed binary with --previous", err)
	}
}

// buildPrevious builds the versions that upgrades begin with. A bad file of the user is an error.
func (s *session) buildPrevious(ctx context.Context) error {
	say := func(text string) { s.note("%s", text) }
	toBuildUnderTest := func(sc engine.Scenario) bool {
		return sc.Mode.MeasuresCost ||
			sc.Mode.FromPreviousBuild && (!sc.Mode.NegativeControl || s.cfg.NATSServer.Kind == s.cfg.Build.Kind)
	}
	switch {
	case s.opts.Previous != "" && slices.ContainsFunc(s.list, toBuildUnderTest):
		from, err := program.File(ctx, s.cfg.Build.Kind, s.opts.Previous)
		if err != nil {
			return fmt.Errorf("--previous: %w", err)
		}
		executor.UsePrevious(&s.cfg, from, say)
	case s.quickStart && !s.backend().Simulated:
		return nil // the executor builds it when an upgrade is due
	}
	for _, sc := range s.list {
		executor.AddPrevious(ctx, &s.cfg, sc, say)
	}
	return ctx.Err()
}

// describe describes harness and machine for proofs, and builds the images.
func (s *session) describe(ctx context.Context) error {
	if s.opts.Race && !s.cfg.Build.Race {
		return fmt.Errorf("--race: %s was built without -race; name a release or a folder with the source", s.cfg.Build.File)
	}
	s.cfg.Env = Environment(s.opts.Procs)
	s.cfg.Env.Backend = s.cfg.Backend
	s.cfg.Harness = Harness(s.opts.Version)
	if s.backend().Prepare == nil {
		return nil
	}
	s.note("building the images")
	paths := []string{s.cfg.Build.File, s.cfg.NATSServer.File}
	for _, e := range slices.AppendSeq(slices.Clip(s.cfg.Previous), maps.Values(s.cfg.Builds)) {
		paths = append(paths, e.File)
	}
	p, err := s.backend().Prepare(ctx, backend.Helpers{Agent: s.cfg.Agent, Pause: s.cfg.Pause}, paths)
	if err != nil {
		return err
	}
	s.cfg.Env.Engine, s.cfg.Env.Images = p.Engine, p.Images
	return nil
}

func short(digest string) string {
	if len(digest) > 19 {
		return digest[:19]
	}
	return digest
}
