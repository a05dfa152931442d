package catalogue

import (
	"context"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/queue"
)

// Timed is for the steps of a fault whose failover is a headline figure. They wait until no other cluster
// on the machine is starting, and none starts until they are done.
func Timed(steps ...engine.Step) []engine.Step { return inTurn(queue.Timed, steps) }

// Starting is for steps that start daemons. They wait for the [Timed] steps of other clusters, so include
// the mark from which a claim counts the time.
func Starting(steps ...engine.Step) []engine.Step { return inTurn(queue.Busy, steps) }

func inTurn(turn queue.Turn, steps []engine.Step) []engine.Step {
	steps = slices.Clone(steps)
	first := steps[0].Do
	steps[0].Do = func(ctx context.Context, r *engine.Run) error {
		queue.TakeTurn(ctx, turn)
		return first(ctx, r)
	}
	last := steps[len(steps)-1].Do
	steps[len(steps)-1].Do = func(ctx context.Context, r *engine.Run) error {
		defer queue.EndTurn(ctx)
		return last(ctx, r)
	}
	return steps
}
