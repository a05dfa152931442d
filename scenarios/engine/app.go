package engine

import (
	"context"
	"errors"
	"fmt"
)

// striker is the client that runs a user's applications. It makes and records the faults on them.
type striker interface {
	Strike(ctx context.Context, s StepSpec) error
}

// appFault compiles a fault on applications. Its For is how long it lasts, or waits for a message.
func (c *compiler) appFault(s StepSpec, healedLater bool) ([]Step, error) {
	if healedLater || s.Of != "" {
		return nil, fmt.Errorf("%s takes an application as its target, and ends by itself after 'for'", s.Verb)
	}
	step := Do(s.String(), func(ctx context.Context, r *Run) error {
		for _, w := range r.running {
			if app, ok := w.Workload.(striker); ok {
				return app.Strike(ctx, s)
			}
		}
		return errors.New("no application runs")
	})
	return []Step{step.As(s)}, c.define(s.Label, labelled{})
}
