package plan

import (
	"context"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

const (
	// WatchMove limits how long the harness waits for a stream to move. Client traffic during the wait is expensive,
	// and a move that never finishes is caught later by the wait for convergence.
	WatchMove = 15 * time.Second
	// DataNotTaken is the key under which a history note holds the verb of a step that could not be taken.
	DataNotTaken = "not_taken"
)

// TryStep takes one step that may turn out to be impossible: other faults may prevent it, or prevent its probe from
// confirming it. In that case TryStep returns the error and also notes it in the history, where an exploration counts
// it. An error after the fault has started is only noted.
func TryStep(ctx context.Context, r *engine.Run, spec engine.StepSpec) error {
	if spec.Verb == "move-stream" || spec.Verb == "peer-remove" && spec.Target.Stream != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, WatchMove)
		defer cancel()
	}
	steps, err := engine.Compile([]engine.StepSpec{spec})
	for i := 0; i < len(steps) && err == nil; i++ {
		if err = steps[i].Do(ctx, r); err != nil && i > 0 {
			r.Note("a fault did not end as planned", err.Error())
			return nil
		}
	}
	return noteNotTaken(r, spec, err)
}

// noteNotTaken adds a note to the history if err is not nil, and returns err.
func noteNotTaken(r *engine.Run, spec engine.StepSpec, err error) error {
	if err != nil {
		r.Rec.Event(history.Event{Kind: "note", Name: "a step was not taken", Detail: spec.String() + ": " + err.Error(),
			Data: map[string]any{DataNotTaken: spec.Verb}})
	}
	return err
}
