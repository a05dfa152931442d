package runner

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/executor"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// execute runs the scenarios in this process, and then reruns those during which the machine stalled. A failed scenario
// is not an error; the failure is in its proof.
func (s *session) execute(ctx context.Context) error {
	began := time.Now()
	procs := s.opts.Procs
	simulator, err := executor.Simulator(ctx, s.cfg, noteWriter(s.note))
	if err != nil {
		return err
	}
	if simulator != nil { // nil on backends with real clusters
		s.note("the simulation is ready (%v)", time.Since(began).Round(100*time.Millisecond))
		procs = min(procs, runtime.GOMAXPROCS(0)) // simulated runs are CPU-bound
	}
	display := s.display()
	defer display.close()
	x := s.executor(simulator)
	x.Command = s.commandWithoutMake // the rerun command to print in each proof
	runErr := Parallel(ctx, procs, s.list, func(sc engine.Scenario) error {
		scenarioExecutor := x
		// A scenario from the --regressions folder has its own plan, files and applications.
		if regression, ok := s.userRegressions[sc.Name]; ok {
			scenarioExecutor.Experiment = regression.simulationJob()
		}
		_, err := scenarioExecutor.Run(ctx, sc, display.show)
		return err
	})
	_, err = x.RerunAllStalled(ctx, display.show)
	return errors.Join(runErr, err)
}

func (s *session) executor(simulator *simulated.Runner) executor.Executor {
	return executor.Executor{Config: s.cfg, Simulator: simulator, Experiment: s.experiment.simulationJob(),
		File: s.userFile()}
}

// userFile identifies the file that the session runs, if any. A mistake may also be in the server configuration that
// the file names, so the digest covers that too.
func (s *session) userFile() outdir.UserFile {
	path, plan := s.opts.file.path, s.experiment.plan
	if plan == nil || !program.IsFile(path) {
		return outdir.UserFile{}
	}
	sum := sha256.New()
	content, _ := program.Digest(path) // the run has already read this file
	_, _ = io.WriteString(sum, content)
	configs := []*cluster.ServerConfig{plan.Config}
	for _, n := range plan.Topology.Nodes() {
		configs = append(configs, n.Config)
	}
	for _, c := range configs {
		if c != nil { // they were parsed from text, so they can be encoded
			_ = json.NewEncoder(sum).Encode([]cluster.Settings{c.Settings, c.Gateway, c.Leafnodes, c.Resolver})
		}
	}
	return outdir.UserFile{Path: absIfExists(path), Digest: fmt.Sprintf("sha256:%x", sum.Sum(nil))}
}

// simulationJob returns what the harness inside the simulation needs to run x: the plan as JSON, the files that the
// plan names, and a machine for each application instance. They are empty for built-in scenarios.
func (x Experiment) simulationJob() simulated.Job {
	return simulated.Job{Experiment: x.File, Files: x.Files, Apps: x.machines}
}

// noteWriter adapts a function that prints notes to [io.Writer]. Each write becomes one note.
type noteWriter func(format string, a ...any)

func (l noteWriter) Write(p []byte) (int, error) {
	l("%s", strings.TrimRight(string(p), "\n"))
	return len(p), nil
}
