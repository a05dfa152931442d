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
	"github.com/unibus/unibus/sut/await"
)

const (
	// stepPoll is how often the harness looks for a step from the explorer.
	stepPoll = 50 * time.Millisecond
)

// StepFile is where the explorer writes the n-th step for the harness, when its time has come.
func StepFile(n int) string { return fmt.Sprintf("/step-%d.json", n) }

// takeSteps is the time of the faults. The harness takes the steps that the explorer hands to it
// meanwhile, and finish waits until all have ended.
func takeSteps(d time.Duration, finish func(ctx context.Context, r *engine.Run, wait func())) engine.Step {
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
			spec.Label, spec.At = fmt.Sprintf("step-%d-%s", n, spec.Verb), nil
			running.Go(func() { _ = plan.TryStep(ctx, r, spec) })
			n++
		}
	}
	return step
}

// pauseIfLong pauses the clients if a step lasts long. Minutes of their traffic would be too much to read
// back.
func pauseIfLong(ctx context.Context, r *engine.Run, wait func()) {
	if done, inTime := await.AtMost(plan.WatchMove, wait); !inTime {
		_ = engine.PauseLoad().Do(ctx, r) // neither step can fail
		<-done
		_ = engine.ResumeLoad().Do(ctx, r)
	}
}
