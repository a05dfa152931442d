package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Open builds membershipd and the nats-server that it embeds, and opens the backend. The caller
// calls done.
func Open(ctx context.Context, o *Options, out io.Writer) (set engine.Settings, done func(), err error) {
	s, err := open(ctx, o, out)
	if err != nil {
		return set, nil, err
	}
	s.cfg.Seed = o.Seed
	set, err = s.cfg.Open(ctx, nil)
	return set, func() {
		_ = set.Backend.Close() // clusters are closed one by one
		s.sweepOwn(ctx)
	}, err
}

// open prepares a session without scenarios and without an output folder.
func open(ctx context.Context, o *Options, out io.Writer) (s *session, err error) {
	s = newSession(o, out)
	s.cfg = suite.Config{RunID: newRunID()}
	if s.kind, _, err = program.Parse(o.SUT); err != nil {
		return nil, err
	}
	if err := s.findSource(); err != nil {
		return nil, err
	}
	if err := s.chooseBackend(ctx, backend.Processes()); err != nil {
		return nil, err
	}
	return s, s.build(ctx)
}

// Releases runs single scenarios on any number of builds, one after the other. In the simulation,
// several may run at a time.
type Releases struct {
	Options Options
	Log     io.Writer

	mu        sync.Mutex
	sessions  map[string]*session // by build
	simulator *simulated.Runner   // nil until something is simulated
}

// Run runs a scenario in a new cluster without TLS: old releases cannot use the certificates of the
// cluster. The build is a release of nats-server such as "v2.15.2", or what --sut takes. Run replaces
// the bundle in a folder below out.
//
// Published bugs were seen in clusters whose probes read the full health check, so it is read here
// too.
func (r *Releases) Run(ctx context.Context, build string, sc engine.Scenario, seed uint64, sync, out string) (
	reports.Proof, error) {
	return r.run(ctx, Experiment{Scenario: sc, Server: build}, seed, sync, out)
}

// RunPlan is Run for a plan, on its own server.
func (r *Releases) RunPlan(ctx context.Context, p plan.Plan, seed uint64, out string) (reports.Proof, error) {
	x := Experiment{Scenario: p.Scenario(), Server: p.Server}
	var err error
	if x.File, x.Files, err = p.JSONAndFiles(); err != nil {
		return reports.Proof{}, err
	}
	return r.run(ctx, x, seed, "", out)
}

func (r *Releases) run(ctx context.Context, x Experiment, seed uint64, sync, out string) (p reports.Proof, err error) {
	s, err := r.prepare(ctx, x.Server)
	if err != nil {
		return p, err
	}
	sc := x.Scenario
	s.experiment, s.list = x, []engine.Scenario{sc}
	if err := s.buildNamed(ctx); err != nil {
		return p, err
	}
	dir := filepath.Join(out, sc.Name)
	if err := errors.Join(refuseForeign(dir), os.RemoveAll(dir), os.MkdirAll(out, 0o755)); err != nil {
		return p, fmt.Errorf("remove the earlier bundle: %w", err)
	}
	s.cfg.RunID, s.cfg.OutDir, s.cfg.Seed, s.cfg.Sync = newRunID(), out, seed, sync
	if s.backend().Simulated {
		defer r.simulator.Forget(seed)
	}
	defer s.sweepOwn(ctx)
	one := s.executor(r.simulator)
	one.OldRelease = true
	return one.Run(ctx, sc, nil)
}

// Prepare makes a build, which Run would do otherwise.
func (r *Releases) Prepare(ctx context.Context, build string) error {
	_, err := r.prepare(ctx, build)
	return err
}

// PrepareAlike makes builds that are to be compared, and gives their later runs equal settings. It says so on Log
// if one of them then lacks its default.
func (r *Releases) PrepareAlike(ctx context.Context, builds ...string) error {
	var made []cluster.Build
	for _, name := range builds {
		s, err := r.prepare(ctx, name)
		if err != nil {
			return fmt.Errorf("prepare %s: %w", name, err)
		}
		made = append(made, s.cfg.Build.Build)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	after := failover.CommonTimeout(made...)
	for _, name := range builds {
		r.sessions[name].cfg.Build.FailoverAfter = after
	}
	failover.LogOverrides(r.Log, made...)
	return nil
}

// prepare makes a build, unless that was done before. It returns a session for one run.
func (r *Releases) prepare(ctx context.Context, build string) (*session, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.sessions[build]
	if s == nil {
		o := r.Options
		if o.SUT = build; semver.IsValid(build) {
			o.SUT = string(cluster.NATSServer) + "@" + build
		}
		var err error
		if s, err = open(ctx, &o, r.Log); err != nil {
			return nil, err
		}
		if r.sessions == nil {
			r.sessions = map[string]*session{}
		}
		r.sessions[build] = s
	}
	if s.backend().Simulated {
		if err := r.simulate(ctx, s); err != nil {
			return nil, err
		}
	}
	one := *s
	return &one, nil
}

// simulate loads a build into the simulator.
func (r *Releases) simulate(ctx context.Context, s *session) (err error) {
	if r.simulator == nil {
		if r.simulator, err = simulated.NewRunner(ctx, program.Options{Source: s.cfg.Source}); err != nil {
			return err
		}
	}
	return r.simulator.Add(ctx, s.cfg.Build.Resolve())
}
