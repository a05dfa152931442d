// Package admit takes a scenario through the machine's queue, and reports its wait as progress.
package admit

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/admission"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

// Queued begins the phase of a scenario that waits.
const Queued = "queued: "

const reportEvery = 5 * time.Second

// Enter waits until the machine has room for the scenario's cluster. Without a folder for the queue it does
// not wait. The only error is that ctx ended.
func Enter(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (leave func(), err error) {
	return EnterWithin(ctx, s, nil, progress)
}

// EnterWithin is [Enter] for a cluster that must also fit on another machine: see [admission.Queue.Fits].
func EnterWithin(ctx context.Context, s engine.Scenario, fits func(perCPU int) int, progress func(engine.Progress)) (
	leave func(), err error) {
	machine, err := admission.Machine() //nolint:contextcheck // its samples of the pressure are short
	if err == nil {
		machine.Name, machine.Alone, machine.MostlyIdle = s.Name, s.Alone, s.MostlyIdle
		machine.Fits = fits
		leave, err = machine.Enter(ctx, reporter(s, Queued, progress))
	}
	if err != nil && ctx.Err() == nil {
		reporter(s, "not queued: ", progress)(err.Error())
		return func() {}, nil
	}
	return leave, err
}

// FirstTurn is [queue.FirstTurn] for a scenario that has entered.
func FirstTurn(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (_ context.Context, end func()) {
	machine, err := admission.Machine()
	if err != nil {
		return ctx, func() {} // Enter has reported it
	}
	return queue.FirstTurn(ctx, machine.Dir, s.Name, label.IsTimed(s), reporter(s, Queued, progress))
}

func reporter(s engine.Scenario, prefix string, progress func(engine.Progress)) func(why string) {
	var last time.Time
	return func(why string) {
		if progress != nil && time.Since(last) >= reportEvery {
			last = time.Now()
			progress(engine.Progress{Scenario: s.Name, Phase: prefix + why})
		}
	}
}
