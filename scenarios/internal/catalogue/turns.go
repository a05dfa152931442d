package catalogue

import (
	"context"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
)

// WithStartTurn wraps steps that start daemons, so that they take turns with the other clusters on the machine (see
// [queue.TakeTurn]). The wait for the turn comes before the first step. If a claim measures time from a mark,
// include that mark in steps, or the wait would be counted.
func WithStartTurn(steps ...engine.Step) []engine.Step {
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
