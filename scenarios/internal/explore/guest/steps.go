package guest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/base/await"
)

// The explorer runs the servers and the test harness on simulated machines, and injects some faults itself from outside
// the simulation. It hands the other faults and the operator actions to the harness through numbered files on the
// harness's machine. This file is the harness's side, which polls for the files and runs their steps.

const (
	// stepPoll is how often the harness polls for the next StepFile.
	stepPoll = 50 * time.Millisecond
)

// StepFile returns the path to which the explorer writes the n-th step for the harness when that step is due.
func StepFile(n int) string { return fmt.Sprintf("/step-%d.json", n) }

// faultPhase returns the fault phase, which lasts d. It starts each step that the explorer writes in its own
// goroutine. At the end it calls finish, which must call wait to wait for the steps that are still running.
func faultPhase(d time.Duration, finish func(ctx context.Context, r *engine.Run, wait func())) engine.Step {
	// Keep the description of a plain wait, and replace what it does.
	step := engine.Hold(FaultsPhase, d)
	step.Do = func(ctx context.Context, r *engine.Run) error {
		var running sync.WaitGroup
		defer finish(ctx, r, running.Wait)
		for n, end := 1, time.Now().Add(d); ; {
			b, err := os.ReadFile(StepFile(n))
			if errors.Is(err, os.ErrNotExist) {
				if left := time.Until(end); left <= 0 || !await.Sleep(ctx, min(left, stepPoll)) {
					return ctx.Err()
				}
				continue
			}
			var spec engine.StepSpec
			if err := errors.Join(err, json.Unmarshal(b, &spec)); err != nil {
				return fmt.Errorf("read the explorer's step: %w", err)
			}
			spec.Label = fmt.Sprintf("step-%d-%s", n, spec.Verb)
			spec.At = nil                                         // the step is due now
			running.Go(func() { _ = plan.TryStep(ctx, r, spec) }) // TryStep notes a failure in the history
			n++
		}
	}
	return step
}

// pauseIfLong is a finish function for faultPhase. It waits for the running steps, and pauses the clients if that takes
// longer than the wait for a stream move (plan.MoveWaitTimeout). Minutes of traffic would be too much to read back.
func pauseIfLong(ctx context.Context, r *engine.Run, wait func()) {
	if done, inTime := await.AtMost(plan.MoveWaitTimeout, wait); !inTime {
		_ = engine.PauseLoad().Do(ctx, r) // neither step can fail
		<-done
		_ = engine.ResumeLoad().Do(ctx, r)
	}
}
