package engine

import (
	"context"
	"errors"
	"fmt"
)

// An appFaultInjector is a workload that runs a user's applications. Strike injects a fault into an application and
// records it.
type appFaultInjector interface {
	Strike(ctx context.Context, s StepSpec) error
}

// appFault compiles a fault that targets an application instead of a node. s.For is how long the fault lasts, or
// how long it waits for a message.
func (c *compiler) appFault(s StepSpec, healedLater bool) ([]Step, error) {
	if healedLater || s.Of != "" {
		return nil, fmt.Errorf("%s takes an application as its target, and ends by itself after 'for'", s.Verb)
	}
	step := Do(s.String(), func(ctx context.Context, r *Run) error {
		for _, w := range r.running {
			if app, ok := w.Workload.(appFaultInjector); ok {
				return app.Strike(ctx, s)
			}
		}
		return errors.New("cannot inject the fault: no application is running")
	})
	return []Step{step.As(s)}, c.define(s.Label, labelInfo{})
}
