package runner

import (
	"context"
	"runtime"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// simulate runs the scenarios in this process, as many at once as there are processors. A scenario
// that failed is not an error: its proof says so.
func (s *session) simulate(ctx context.Context) error {
	began := time.Now()
	r, err := simulated.NewRunner(ctx, program.Options{Source: s.cfg.Source, Log: lines(s.note)})
	if err != nil {
		return err
	}
	builds := append([]suite.Binary{s.cfg.Build, s.cfg.NATSServer}, s.cfg.Previous...)
	for _, b := range builds {
		if err := r.Add(ctx, b.Resolve()); err != nil {
			return err
		}
	}
	s.note("the simulation is ready (%v)", time.Since(began).Round(100*time.Millisecond))

	display := newDisplay(s.out, s.opts.JSON, s.began, s.list)
	defer display.close()
	return Parallel(ctx, min(s.opts.Procs, runtime.GOMAXPROCS(0)), s.list, func(sc engine.Scenario) error {
		_, err := r.Run(ctx, sc, s.job(sc), s.cfg.OutDir, display.show)
		return err
	})
}

func (s *session) job(sc engine.Scenario) simulated.Job {
	job := simulated.Job{
		Scenario: sc.Name, RunID: s.cfg.RunID, Seed: s.cfg.Seed, Full: s.cfg.Full, Random: s.cfg.Random, Sync: s.cfg.Sync,
		FileSystem: s.cfg.FileSystem,
		Density:    max(simulated.Density, sc.MinDensity), PlainText: true,
		Build: s.cfg.Build.Resolve(), NATSServer: s.cfg.NATSServer.Resolve(), NoPrevious: s.cfg.NoPrevious,
		Harness: s.cfg.Harness, Plan: s.cfg.Plan, Env: s.cfg.Env,
	}
	if s.experiment.File != nil {
		job.Experiment, job.Files, job.Apps = s.experiment.File, s.experiment.Files, s.experiment.machines
		job.PlainText = sc.Config == nil // otherwise as the user's configuration says
	}
	for _, name := range sc.Builds {
		if job.Builds == nil {
			job.Builds = map[string]cluster.Build{}
		}
		if b, ok := s.cfg.Builds[name]; ok {
			job.Builds[name] = b.Resolve()
		}
	}
	for _, b := range s.cfg.Previous {
		job.Previous = append(job.Previous, b.Resolve())
	}
	return job
}

// lines is a writer that makes a note of each write.
type lines func(format string, a ...any)

func (l lines) Write(p []byte) (int, error) {
	l("%s", strings.TrimRight(string(p), "\n"))
	return len(p), nil
}
