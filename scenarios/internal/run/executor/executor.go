// Package executor runs one scenario of a prepared run, on any backend. It waits for capacity on the machine, opens the
// backend, runs the scenario, and records the attempt in the output folder's journal.
//
// The Ginkgo suite, user experiments and the track record (runs against old nats-server releases) all go through
// [Executor.Run]. The result is a bundle: a folder with the scenario's evidence and its proof, which holds the
// verdicts.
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

// stagger is the delay between the first scenarios of a run. They would otherwise all reach the machine's queue at the
// same moment, and be admitted in random order.
const stagger = 100 * time.Millisecond

// An Executor runs scenarios. Config is required, and so is Simulator if the backend is simulated.
type Executor struct {
	Config    suite.Config
	Simulator *simulated.Runner

	// Experiment holds the plan, files and applications of a user's scenario. The harness inside the simulation needs
	// them because it knows only the built-in scenarios.
	Experiment simulated.Job
	// Command returns the command that reruns a scenario on a real cluster. If it is nil, proofs name a make command.
	Command func(scenario string) string
	// OldRelease is set for runs against old nats-server releases. They use no TLS, skip the machine's queue, and probe
	// with the full health check.
	OldRelease bool

	repeats string // evidence digest of the attempt being rerun; see [reports.Evidence]
}

// Simulator compiles a run's programs for the simulation. It returns nil if the run uses real clusters.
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

// Run runs a scenario, writes its bundle and removes its cluster. An error means that the harness failed; a failed
// scenario is reported in the proof. progress may be nil.
//
// A resumed run already has some bundles (see [reports.Run.Reopen]). If the scenario has one, Run only returns its
// proof. If an inconclusive attempt was set aside, Run reruns the scenario with the machine to itself.
func (x Executor) Run(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (reports.Proof, error) {
	dir := filepath.Join(x.Config.OutDir, s.Name)
	if reports.IsBundle(dir) {
		return x.existingProof(dir)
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
	if position := slices.Index(x.Config.Scenarios, s.Name); position < x.Config.Env.Clusters {
		await.Sleep(ctx, time.Duration(position)*stagger)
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

// existingProof reads the proof in dir, which must belong to this run.
func (x Executor) existingProof(dir string) (reports.Proof, error) {
	p, err := reports.ReadProof(dir)
	if err == nil && p.Evidence.Plan.Run != x.Config.Plan.Run {
		return reports.Proof{}, fmt.Errorf("%s holds the bundle of another run: move it away", dir)
	}
	return p, err
}

// execute runs s on a real cluster, without waiting in the machine's queue.
func (x Executor) execute(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (reports.Proof,
	error) {
	settings, err := x.open(ctx, &s, progress)
	if err != nil {
		return reports.Proof{}, err
	}
	p, err := x.record(s, func() (reports.Proof, error) {
		p, _, err := engine.Execute(ctx, s, settings)
		return p, err
	})
	return p, errors.Join(err, settings.Backend.Close())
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

// Repeat reruns a scenario with the machine to itself, if the first attempt was inconclusive only because the machine
// stalled. Otherwise it returns a nil proof. A rerun is never rerun.
func (x Executor) Repeat(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (*reports.Proof,
	error) {
	first, err := reports.ReadProof(filepath.Join(x.Config.OutDir, s.Name))
	if err != nil || !first.Stalled() || first.Evidence.Repeats != "" || ctx.Err() != nil {
		return nil, nil //nolint:nilerr // the report names a missing proof, and an interrupt
	}
	settings, err := x.open(ctx, &s, progress)
	if err != nil {
		return nil, err
	}
	var repeated *reports.Proof
	_, err = x.record(s, func() (reports.Proof, error) {
		var err error
		if repeated, err = suite.Repeat(ctx, s, settings); repeated == nil {
			return reports.Proof{}, err
		}
		return *repeated, err
	})
	return repeated, errors.Join(err, settings.Backend.Close())
}

// RepeatStalled calls [Executor.Repeat] for each built-in scenario of the run. Experiments are not rerun, so that the
// user's programs and commands run only once.
func (x Executor) RepeatStalled(ctx context.Context, progress func(engine.Progress)) (proofs []reports.Proof, _ error) {
	list, errs := x.Config.Select()
	for _, s := range list {
		p, err := x.Repeat(ctx, s, progress)
		if p != nil && err == nil {
			proofs = append(proofs, *p)
		}
		errs = errors.Join(errs, err)
	}
	return proofs, errs
}

// open opens the backend for s and returns the engine's settings. It may set s.Command. The caller must close the
// backend in the settings.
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
	settings, err := cfg.Open(ctx, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	settings.Progress, settings.PlainText, settings.FullHealth = progress, x.OldRelease, x.OldRelease
	settings.Repeats = x.repeats
	return settings, err
}

// job describes s to the harness inside the simulation.
func (x Executor) job(s engine.Scenario) simulated.Job {
	c := x.Config
	job := simulated.Job{
		Scenario: s.Name, RunID: c.RunID, Seed: c.Seed, Full: c.Full, Random: c.Random, Sync: c.Sync,
		FileSystem: c.FileSystem, Density: max(simulated.Density, s.MinDensity), PlainText: true, FullHealth: x.OldRelease,
		Build: c.Build.Resolve(), NATSServer: c.NATSServer.Resolve(), NoPrevious: c.NoPrevious,
		Harness: c.Harness, Plan: c.Plan, Env: c.Env, Repeats: x.repeats,
	}
	if experiment := x.Experiment; experiment.Experiment != nil {
		job.Experiment, job.Files, job.Apps = experiment.Experiment, experiment.Files, experiment.Apps
		job.PlainText = s.Config == nil // a user's configuration decides about TLS itself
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
