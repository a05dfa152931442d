// Package admit takes a scenario through the machine's queue, and reports its wait as progress.
package admit

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/admission"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/queue"
)

// Queued begins the phase of a scenario that waits.
const Queued = "queued: "

const reportEvery = 5 * time.Second

// Enter waits until the scenario's cluster may start. Under the returned context it takes turns with other
// clusters. Without a folder for the queue it does not wait. The only error is that ctx ended.
func Enter(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (
	_ context.Context, leave func(), err error) {
	report := func(phase string) {
		if progress != nil {
			progress(engine.Progress{Scenario: s.Name, Phase: phase})
		}
	}
	var release func()
	machine, err := admission.Machine()
	if err == nil {
		machine.Name, machine.Alone, machine.MostlyIdle = s.Name, s.Alone, s.MostlyIdle
		var last time.Time
		release, err = machine.Enter(ctx, func(why string) {
			if time.Since(last) >= reportEvery {
				last = time.Now()
				report(Queued + why)
			}
		})
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, nil, err
	case err != nil:
		report("not queued: " + err.Error())
		return ctx, func() {}, nil
	}
	ctx = queue.WithTurns(ctx, machine.Dir, s.Name)
	return ctx, func() {
		queue.EndTurn(ctx)
		release()
	}, nil
}
