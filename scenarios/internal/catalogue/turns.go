package catalogue

import (
	"context"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
)

// Starting is for steps that start daemons. They wait for their turn with other clusters on the machine, so
// include the mark from which a claim counts the time.
func Starting(steps ...engine.Step) []engine.Step {
	steps = slices.Clone(steps)
	first := steps[0].Do
	steps[0].Do = func(ctx context.Context, r *engine.Run) error {
		queue.TakeTurn(ctx)
		return first(ctx, r)
	}
	last := steps[len(steps)-1].Do
	steps[len(steps)-1].Do = func(ctx context.Context, r *engine.Run) error {
		defer queue.EndTurn(ctx)
		return last(ctx, r)
	}
	return steps
}
