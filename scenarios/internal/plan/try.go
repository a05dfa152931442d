package plan

import (
	"context"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

const (
	// WatchMove is how long the harness watches a move. The clients' traffic meanwhile is expensive, and
	// the wait for convergence sees a move that never ends.
	WatchMove = 15 * time.Second
	// DataNotTaken has the verb of a step that was not taken, in a note of the history.
	DataNotTaken = "not_taken"
)

// TryStep takes one step. Other faults may keep the cluster from taking it, or a probe from seeing it.
// The history then has the error too, and the totals of an exploration count it.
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
	return notTaken(r, spec, err)
}

func notTaken(r *engine.Run, spec engine.StepSpec, err error) error {
	if err != nil {
		r.Rec.Event(history.Event{Kind: "note", Name: "a step was not taken", Detail: spec.String() + ": " + err.Error(),
			Data: map[string]any{DataNotTaken: spec.Verb}})
	}
	return err
}
