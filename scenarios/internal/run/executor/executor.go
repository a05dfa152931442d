// Package executor runs one scenario of a prepared run, on any backend. The Ginkgo suite, experiments and
// the track record all go through [Executor.Run].
package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/admit"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// stagger keeps the first scenarios of a run in their order. They all come to the queue at the same moment.
const stagger = 100 * time.Millisecond

// Executor needs a Config, and for the simulation a Simulator.
type Executor struct {
	Config    suite.Config
	Simulator *simulated.Runner

	// Experiment has the plan, files and applications of a scenario that the simulated harness does not know.
	Experiment simulated.Job
	// Command repeats a scenario on a real cluster, if make does not.
	Command func(scenario string) string
	// OldRelease is for the track record: no TLS, no queue, and probes read the full health check.
	OldRelease bool

	repeats string // see [reports.Evidence]
}

// Simulator compiles the programs of a run. It returns nil for a run on real clusters.
func Simulator(ctx context.Context, cfg suite.Config, log io.Writer) (r *simulated.Runner, err error) {
	if !backend.Named(cfg.Backend).Simulated {
		return nil, nil
	}
	if r, err = simulated.NewRunner(ctx, program.Options{Source: cfg.Source, Log: log}); err != nil {
		return nil, err
	}
	for _, b := range append([]suite.Binary{cfg.Build, cfg.NATSServer}, cfg.Previous...) {
		if err := r.Add(ctx, b.Resolve()); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// Run writes the bundle of a scenario, and removes its cluster. An error is the harness's; a scenario that
// fails has a proof. progress may be nil.
//
// A resumed run has bundles already: see [reports.Run.Reopen]. Run returns a proof that is there. It repeats an
// inconclusive run that was set aside, alone.
func (x Executor) Run(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (reports.Proof, error) {
	dir := filepath.Join(x.Config.OutDir, s.Name)
	if reports.IsBundle(dir) {
		return x.kept(dir)
	}
	if first, err := reports.ReadProof(dir + reports.StalledSuffix); err == nil && !x.OldRelease {
		x.repeats, s.Alone = first.EvidenceDigest, true
	}
	if backend.Named(x.Config.Backend).Simulated {
		return x.record(s, func() (reports.Proof, error) {
			return x.Simulator.Run(ctx, s, x.job(s), x.Config.OutDir, progress)
		})
	}
	if x.OldRelease {
		return x.execute(ctx, s, progress)
	}
	if place := slices.Index(x.Config.Scenarios, s.Name); place < x.Config.Env.Clusters {
		await.Sleep(ctx, time.Duration(place)*stagger)
	}
	leave, err := admit.EnterWithin(ctx, s, backend.Named(x.Config.Backend).Size(ctx).Clusters, progress)
	if err != nil {
		return reports.Proof{}, err
	}
	defer leave()
	ctx, end := admit.FirstTurn(ctx, s, progress)
	defer end()
	if ctx.Err() != nil {
		return reports.Proof{}, context.Cause(ctx)
	}
	return x.execute(ctx, s, progress)
}

func (x Executor) kept(dir string) (reports.Proof, error) {
	p, err := reports.ReadProof(dir)
	if err == nil && p.Evidence.Plan.Run != x.Config.Plan.Run {
		return reports.Proof{}, fmt.Errorf("%s holds the bundle of another run: move it away", dir)
	}
	return p, err
}

func (x Executor) execute(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (reports.Proof,
	error) {
	set, err := x.open(ctx, &s, progress)
	if err != nil {
		return reports.Proof{}, err
	}
	p, err := x.record(s, func() (reports.Proof, error) {
		p, _, err := engine.Execute(ctx, s, set)
		return p, err
	})
	return p, errors.Join(err, set.Backend.Close())
}

// record calls run as one attempt in the output folder's journal. Every scenario that any command runs passes through
// here, so the gate knows of all of them.
func (x Executor) record(s engine.Scenario, run func() (reports.Proof, error)) (reports.Proof, error) {
	c := x.Config
	build := c.Build
	if s.Control {
		build = c.NATSServer
	}
	return reports.RecordAttempt(c.OutDir, reports.Evidence{
		Plan:     reports.Plan{Run: cmp.Or(c.Plan.Run, c.RunID)},
		Scenario: s.Name,
		Family:   s.Family,
		Doc:      s.Doc,
		Variant:  s.Variant(),
		Seed:     c.Seed,
		Build:    reports.Build{Digest: build.Digest, Sync: cmp.Or(s.Sync, c.Sync), FileSystem: string(c.FileSystem)},
		Harness:  c.Harness,
		Env:      c.Env,
	}, run)
}

// Repeat runs a scenario once more, alone, if the machine stalled in it. Otherwise the proof is nil.
func (x Executor) Repeat(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (*reports.Proof,
	error) {
	first, err := reports.ReadProof(filepath.Join(x.Config.OutDir, s.Name))
	if err != nil || !first.Stalled() || first.Evidence.Repeats != "" || ctx.Err() != nil {
		return nil, nil //nolint:nilerr // the report names a missing proof, and an interrupt
	}
	set, err := x.open(ctx, &s, progress)
	if err != nil {
		return nil, err
	}
	var repeated *reports.Proof
	_, err = x.record(s, func() (reports.Proof, error) {
		var err error
		if repeated, err = suite.Repeat(ctx, s, set); repeated == nil {
			return reports.Proof{}, err
		}
		return *repeated, err
	})
	return repeated, errors.Join(err, set.Backend.Close())
}

// RepeatStalled is [Executor.Repeat] for each scenario of the catalogue. An experiment is not repeated: the user's
// programs and commands run only once.
func (x Executor) RepeatStalled(ctx context.Context, progress func(engine.Progress)) (all []reports.Proof, _ error) {
	list, errs := x.Config.Select()
	for _, s := range list {
		p, err := x.Repeat(ctx, s, progress)
		if p != nil && err == nil {
			all = append(all, *p)
		}
		errs = errors.Join(errs, err)
	}
	return all, errs
}

func (x Executor) open(ctx context.Context, s *engine.Scenario, progress func(engine.Progress)) (engine.Settings,
	error) {
	if s.Command == nil && x.Command != nil {
		s.Command = func(engine.Settings) string { return x.Command(s.Name) }
	}
	cfg, err := withPrevious(ctx, x.Config, *s, progress)
	if err != nil {
		return engine.Settings{}, err
	}
	if slices.Contains(cfg.OnProcesses, s.Name) {
		cfg.Backend = backend.Processes().Name
		cfg.Env.Backend, cfg.Env.Engine, cfg.Env.Images = cfg.Backend, "", nil
	}
	set, err := cfg.Open(ctx, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	set.Progress, set.PlainText, set.FullHealth = progress, x.OldRelease, x.OldRelease
	set.Repeats = x.repeats
	return set, err
}

func (x Executor) job(s engine.Scenario) simulated.Job {
	c := x.Config
	job := simulated.Job{
		Scenario: s.Name, RunID: c.RunID, Seed: c.Seed, Full: c.Full, Random: c.Random, Sync: c.Sync,
		FileSystem: c.FileSystem, Density: max(simulated.Density, s.MinDensity), PlainText: true, FullHealth: x.OldRelease,
		Build: c.Build.Resolve(), NATSServer: c.NATSServer.Resolve(), NoPrevious: c.NoPrevious,
		Harness: c.Harness, Plan: c.Plan, Env: c.Env, Repeats: x.repeats,
	}
	if own := x.Experiment; own.Experiment != nil {
		job.Experiment, job.Files, job.Apps = own.Experiment, own.Files, own.Apps
		job.PlainText = s.Config == nil // otherwise as the user's configuration says
	}
	for _, name := range s.Builds {
		if job.Builds == nil {
			job.Builds = map[string]cluster.Build{}
		}
		if b, ok := c.Builds[name]; ok {
			job.Builds[name] = b.Resolve()
		}
	}
	for _, b := range c.Previous {
		job.Previous = append(job.Previous, b.Resolve())
	}
	return job
}
