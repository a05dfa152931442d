package plan

import (
	"context"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file runs the faults and operator actions of scripts and of random searches (explorations). Their steps are
// combined freely, so a step may be impossible, such as a purge while the stream has no quorum. That must not abort the
// run.

const (
	// MoveWaitTimeout limits how long the harness waits for a stream to move. Client traffic during the wait is expensive,
	// and a move that never finishes is caught later by the wait for convergence.
	MoveWaitTimeout = 15 * time.Second
	// KeySkippedStep is the key under which a history note holds the verb of a step that could not be taken.
	KeySkippedStep = "not_taken"
)

// TryStep takes one step that may turn out to be impossible: other faults may prevent it, or prevent the engine from
// confirming its effect. In that case TryStep returns the error and also notes it in the history, where an exploration
// counts it. An error after the fault has started is only noted.
func TryStep(ctx context.Context, r *engine.Run, spec engine.StepSpec) error {
	// Removing a peer from a stream moves that replica to another node, so it is a move too.
	if spec.Verb == "move-stream" || spec.Verb == "peer-remove" && spec.Target.Stream != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, MoveWaitTimeout)
		defer cancel()
	}
	// One spec can compile to several engine steps, which start a fault and end it.
	steps, err := engine.Compile([]engine.StepSpec{spec})
	if err != nil {
		return noteNotTaken(r, spec, err)
	}
	for i, step := range steps {
		err := step.Do(ctx, r)
		if err == nil {
			continue
		}
		if i == 0 { // the first engine step starts the fault
			return noteNotTaken(r, spec, err)
		}
		r.Note("a fault did not end as planned", err.Error())
		break
	}
	return nil
}

// noteNotTaken adds a note to the history if err is not nil, and returns err.
func noteNotTaken(r *engine.Run, spec engine.StepSpec, err error) error {
	if err != nil {
		r.Rec.Event(history.Event{Kind: "note", Name: "a step was not taken", Detail: spec.String() + ": " + err.Error(),
			Data: map[string]any{KeySkippedStep: spec.Verb}})
	}
	return err
}
