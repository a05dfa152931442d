package runner

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/executor"
	"github.com/unibus/unibus/scenarios/simulated"
)

// execute runs the scenarios in this process, and then reruns those during which the machine stalled. A failed scenario
// is not an error; the failure is in its proof.
func (s *session) execute(ctx context.Context) error {
	began, procs := time.Now(), s.opts.Procs
	simulator, err := executor.Simulator(ctx, s.cfg, noteWriter(s.note))
	if err != nil {
		return err
	}
	if simulator != nil {
		s.note("the simulation is ready (%v)", time.Since(began).Round(100*time.Millisecond))
		procs = min(procs, runtime.GOMAXPROCS(0))
	}
	display := s.display()
	defer display.close()
	x := s.executor(simulator)
	x.Command = s.commandWithoutMake
	runErr := Parallel(ctx, procs, s.list, func(sc engine.Scenario) error {
		scenarioExecutor := x
		if regression, ok := s.own[sc.Name]; ok {
			scenarioExecutor.Experiment = regression.job()
		}
		_, err := scenarioExecutor.Run(ctx, sc, display.show)
		return err
	})
	_, err = x.RepeatStalled(ctx, display.show)
	return errors.Join(runErr, err)
}

func (s *session) executor(simulator *simulated.Runner) executor.Executor {
	return executor.Executor{Config: s.cfg, Simulator: simulator, Experiment: s.experiment.job()}
}

func (x Experiment) job() simulated.Job {
	return simulated.Job{Experiment: x.File, Files: x.Files, Apps: x.machines}
}

// noteWriter adapts a function that prints notes to [io.Writer]. Each write becomes one note.
type noteWriter func(format string, a ...any)

func (l noteWriter) Write(p []byte) (int, error) {
	l("%s", strings.TrimRight(string(p), "\n"))
	return len(p), nil
}
