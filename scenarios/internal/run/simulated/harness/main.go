//go:build wasip1

// Command harness runs one scenario on a simulated machine. Package simulated starts it. It prints
// its progress as JSON lines.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/catalogue/groups"
	"github.com/unibus/unibus/scenarios/internal/catalogue/restart"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// jobPoll is how often a prepared harness looks for its scenario.
const jobPoll = 10 * time.Millisecond

func main() {
	if err := run(context.Background()); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err) // the host shows it
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	job, err := simulated.ReadJob()
	if err != nil {
		return err
	}
	var prepared *engine.Prepared
	if job.Prepare != nil {
		if prepared, err = engine.Prepare(ctx, *job.Prepare, settings(job)); err != nil {
			return err
		}
		fmt.Println(simulated.Waiting)
		for job.Prepare != nil && await.Sleep(ctx, jobPoll) {
			if job, err = simulated.ReadJob(); err != nil {
				return err
			}
		}
	}
	s, err := scenario(job)
	if err != nil {
		return err
	}
	s.Observe.OutsideFaults = job.Explore != nil
	set := settings(job)
	set.Prepared = prepared
	ev, err := engine.Record(ctx, s, set)
	if err != nil {
		return err
	}
	b, err := json.Marshal(ev)
	if err != nil {
		return fmt.Errorf("write the evidence: %w", err)
	}
	return os.WriteFile(simulated.EvidenceFile, b, 0o644)
}

// scenario returns the one that the job names or contains.
func scenario(job simulated.Job) (engine.Scenario, error) {
	if job.Experiment == nil {
		if job.Explore != nil {
			return guest.Scenario(*job.Explore), nil
		}
		s, err := find(job.Scenario)
		return thinned(s, job, "the clients"), err
	}
	var point struct {
		Crash *restart.Crash
		Sweep *groups.Sweep
	}
	switch err := json.Unmarshal(job.Experiment, &point); {
	case err == nil && point.Crash != nil:
		return point.Crash.Scenario()
	case err == nil && point.Sweep != nil:
		return point.Sweep.Scenario(), nil
	}
	for name, content := range job.Files {
		if err := errors.Join(os.MkdirAll(path.Dir(name), 0o755), os.WriteFile(name, content, 0o600)); err != nil {
			return engine.Scenario{}, fmt.Errorf("write the files of the experiment: %w", err)
		}
	}
	p, err := readPlan(job.Experiment)
	if err != nil {
		return engine.Scenario{}, err
	}
	if job.Explore != nil {
		return guest.ScenarioOfPlan(p, *job.Explore), nil
	}
	return thinned(p.Scenario(), job, p.ThrottledWorkloads()), nil
}

// thinned makes the report name the clients that work below their default rate.
func thinned(s engine.Scenario, job simulated.Job, clients string) engine.Scenario {
	if claims := s.Claims; claims != nil && clients != "" && job.Density > 0 && job.Density < 1 {
		s.Claims = func(r *engine.Run) []reports.Claim {
			r.NotExamined(fmt.Sprintf("The full default rate of %s: the simulation runs %g %% of it.", clients,
				100*job.Density))
			return claims(r)
		}
	}
	return s
}

// readPlan also takes an experiment.File, which has no format.
func readPlan(content []byte) (plan.Plan, error) {
	var head struct{ Format string }
	if json.Unmarshal(content, &head) != nil || head.Format != "" {
		return plan.Parse(content)
	}
	f := &experiment.File{}
	if err := json.Unmarshal(content, f); err != nil {
		return plan.Plan{}, fmt.Errorf("read the experiment: %w", err)
	}
	return f.Plan(), nil
}

// find looks in the catalogue and among the published bugs.
func find(name string) (engine.Scenario, error) {
	all := scenarios.All()
	for _, b := range regress.PublishedBugs() {
		all = append(all, b.Scenario)
		if b.Control != nil {
			all = append(all, *b.Control)
		}
	}
	for _, s := range all {
		if s.Name == name {
			return s, nil
		}
	}
	return engine.Scenario{}, errors.New("no scenario is called " + name)
}

func settings(job simulated.Job) engine.Settings {
	progress := json.NewEncoder(os.Stdout)
	set := engine.Settings{
		Backend: inside.Backend{Nodes: len(job.Nodes())},
		Build:   placed(job.Build), NATSServer: placed(job.NATSServer), Builds: map[string]cluster.Build{},
		RunID: job.RunID, Seed: job.Seed, Full: job.Full, Random: job.Random, Sync: job.Sync, PlainText: job.PlainText,
		FileSystem: job.FileSystem,
		FullHealth: job.FullHealth,
		Density:    job.Density,
		Previous:   map[cluster.Kind]cluster.Build{}, NoPrevious: job.NoPrevious, OutDir: simulated.OutDir,
		Plan: job.Plan, Env: job.Env, Log: slog.New(slog.NewTextHandler(io.Discard, nil)),
		Progress: func(p engine.Progress) { _ = progress.Encode(p) }, // only a display
	}
	for _, b := range job.Previous {
		set.Previous[b.Kind] = placed(b)
	}
	for name, b := range job.Builds {
		set.Builds[name] = placed(b)
	}
	return set
}

// placed gives a build the path that it has on a simulated machine.
func placed(b cluster.Build) cluster.Build {
	b.Path = simulated.Program(b)
	return b
}
