// Package executor runs one scenario of a prepared run, on any backend. It waits for capacity on the machine, opens the
// backend, runs the scenario, and records the attempt in the output folder's journal.
//
// The Ginkgo suite, user experiments and the track record (runs against old nats-server releases) all go through
// [Executor.Run]. The result is a bundle: a folder with the scenario's evidence and its proof, which holds the
// verdicts.
//
// An attempt is one execution of a scenario. The journal logs all attempts, so that 'chaos gate' knows what was run
// before it approves a build. If an attempt is inconclusive only because the machine stalled, its bundle is set aside
// under a name with [outdir.StalledSuffix], and the scenario is rerun once. That happens at the end of the run
// ([Executor.RerunAllStalled], for built-in scenarios only), or when the run is resumed ([Executor.Run]).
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
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/admit"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// stagger is the delay between the first scenarios of a run. They would otherwise all reach the machine's queue at the
// same moment, and be admitted in random order.
const stagger = 100 * time.Millisecond

// An Executor runs scenarios. Config is required, and so is Simulator if the backend is simulated. The methods take a
// copy of the Executor, so what they set for one scenario does not affect the next.
type Executor struct {
	Config    suite.Config
	Simulator *simulated.Runner

	// Experiment holds the plan, files and applications of a user's scenario. The harness inside the simulation needs
	// them because it knows only the built-in scenarios.
	Experiment simulated.Job
	// File is the user's file, if that file runs by itself. The journal records it.
	File outdir.UserFile
	// Command returns the command that reruns a scenario on a real cluster. If it is nil, proofs name a make command.
	Command func(scenario string) string
	// OldRelease is set for runs against old nats-server releases. They use no TLS, skip the machine's queue, and probe
	// with the full health check.
	OldRelease bool

	rerunOfDigest string // evidence digest of the attempt being rerun; see [reports.Evidence]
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
// A resumed run already has some bundles (see [outdir.Run.Reopen]). If the scenario has one, Run only returns its
// proof. If an inconclusive attempt was set aside, Run reruns the scenario with the machine to itself.
func (x Executor) Run(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (reports.Proof, error) {
	dir := filepath.Join(x.Config.OutDir, s.Name)
	if bundle.Is(dir) {
		return x.existingProof(dir)
	}
	if stalledAttempt, err := bundle.ReadProof(dir + outdir.StalledSuffix); err == nil && !x.OldRelease {
		x.rerunOfDigest = stalledAttempt.EvidenceDigest
		s.Load = engine.Exclusive
	}
	if backend.Named(x.Config.Backend).Simulated {
		return x.record(s, func() (reports.Proof, error) {
			return x.Simulator.Run(ctx, s, x.job(s), x.Config.OutDir, progress)
		})
	}
	if x.OldRelease {
		return x.execute(ctx, s, progress)
	}
	// Env.Clusters is the number of scenarios that run in parallel, and so the number that start together.
	if position := slices.Index(x.Config.Scenarios, s.Name); position < x.Config.Env.Clusters {
		await.Sleep(ctx, time.Duration(position)*stagger)
	}
	// Wait in the machine's queue until there is capacity for the scenario's cluster.
	releaseCapacity, err := admit.EnterWithin(ctx, s, backend.Named(x.Config.Backend).Size(ctx).Clusters, progress)
	if err != nil {
		return reports.Proof{}, err
	}
	defer releaseCapacity()
	// Admitted scenarios also take turns at some phases, so that they do not disturb failover measurements. The first
	// turn is for creating the cluster.
	ctx, endTurn := admit.FirstTurn(ctx, s, progress)
	defer endTurn()
	if ctx.Err() != nil {
		return reports.Proof{}, context.Cause(ctx)
	}
	return x.execute(ctx, s, progress)
}

// existingProof reads the proof in dir, which must belong to this run.
func (x Executor) existingProof(dir string) (reports.Proof, error) {
	p, err := bundle.ReadProof(dir)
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
	cfg := x.Config
	build := cfg.Build
	if s.Mode.NegativeControl { // a negative control runs against plain nats-server
		build = cfg.NATSServer
	}
	return outdir.RecordAttempt(cfg.OutDir, reports.Evidence{
		Plan:     reports.Plan{Run: cmp.Or(cfg.Plan.Run, cfg.RunID)},
		Scenario: s.Name,
		Family:   s.Family,
		Doc:      s.Doc,
		Variant:  s.Variant(),
		Seed:     cfg.Seed,
		Build: reports.Build{Digest: build.Digest, Sync: cmp.Or(s.Cluster.Sync, cfg.Sync),
			FileSystem: string(cfg.FileSystem)},
		Harness: cfg.Harness,
		Env:     cfg.Env,
	}, x.File, run)
}

// RerunIfStalled reruns a scenario with the machine to itself, if the first attempt was inconclusive only because the
// machine stalled. Otherwise it returns a nil proof. A rerun is never rerun.
func (x Executor) RerunIfStalled(ctx context.Context, s engine.Scenario,
	progress func(engine.Progress)) (*reports.Proof, error) {
	first, err := bundle.ReadProof(filepath.Join(x.Config.OutDir, s.Name))
	isRerun := first.Evidence.Repeats != ""
	if err != nil || !first.Stalled() || isRerun || ctx.Err() != nil {
		return nil, nil //nolint:nilerr // the report names a missing proof, and an interrupt
	}
	settings, err := x.open(ctx, &s, progress)
	if err != nil {
		return nil, err
	}
	var rerun *reports.Proof
	_, err = x.record(s, func() (reports.Proof, error) {
		var err error
		if rerun, err = suite.Repeat(ctx, s, settings); rerun == nil {
			return reports.Proof{}, err
		}
		return *rerun, err
	})
	return rerun, errors.Join(err, settings.Backend.Close())
}

// RerunAllStalled calls [Executor.RerunIfStalled] for each built-in scenario of the run. Experiments are not rerun, so
// that the user's programs and commands run only once.
func (x Executor) RerunAllStalled(ctx context.Context,
	progress func(engine.Progress)) (proofs []reports.Proof, _ error) {
	list, errs := x.Config.Select()
	for _, s := range list {
		p, err := x.RerunIfStalled(ctx, s, progress)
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
	if slices.Contains(cfg.OnProcesses, s.Name) { // the run's backend cannot run this scenario here
		cfg.Backend = backend.Processes().Name
		cfg.Env.Backend = cfg.Backend
		cfg.Env.Engine = "" // the evidence must not name a container engine or images that were not used
		cfg.Env.Images = nil
	}
	settings, err := cfg.Open(ctx, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
	settings.Progress = progress
	settings.PlainText = x.OldRelease
	settings.FullHealth = x.OldRelease
	settings.Repeats = x.rerunOfDigest
	return settings, err
}

// job describes s to the harness inside the simulation.
func (x Executor) job(s engine.Scenario) simulated.Job {
	cfg := x.Config
	// Density is the fraction of the usual client operations that a simulated run performs. PlainText turns TLS off.
	job := simulated.Job{
		Scenario: s.Name, RunID: cfg.RunID, Seed: cfg.Seed, Full: cfg.Full, Random: cfg.Random, Sync: cfg.Sync,
		FileSystem: cfg.FileSystem, Density: max(simulated.Density, s.Observe.MinDensity),
		PlainText: true, FullHealth: x.OldRelease,
		Build: cfg.Build.Resolve(), NATSServer: cfg.NATSServer.Resolve(), NoPrevious: cfg.NoPrevious,
		Harness: cfg.Harness, Plan: cfg.Plan, Env: cfg.Env, Repeats: x.rerunOfDigest,
	}
	if experiment := x.Experiment; experiment.Experiment != nil { // the user's plan; nil for a built-in scenario
		job.Experiment = experiment.Experiment
		job.Files = experiment.Files
		job.Apps = experiment.Apps
		job.PlainText = s.Cluster.Config == nil // a user's configuration decides about TLS itself
	}
	// Pass on the further server builds that the scenario names, such as "v2.14.3".
	for _, name := range s.Cluster.Builds {
		if job.Builds == nil {
			job.Builds = map[string]cluster.Build{}
		}
		if b, ok := cfg.Builds[name]; ok {
			job.Builds[name] = b.Resolve()
		}
	}
	for _, b := range cfg.Previous {
		job.Previous = append(job.Previous, b.Resolve())
	}
	return job
}
