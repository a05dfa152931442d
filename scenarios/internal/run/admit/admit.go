// Package admit makes a scenario wait until the machine has capacity for its cluster, and reports the wait as the
// scenario's progress. The machine-wide queue itself is implemented by package admission.
package admit

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/admission"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

// Queued is the prefix of [engine.Progress.Phase] while a scenario is waiting.
const Queued = "queued: "

const reportEvery = 5 * time.Second

// Enter waits until the machine has capacity for the scenario's cluster. The caller must call leave when the cluster is
// gone. If the queue cannot be used, Enter reports that as progress and admits the scenario at once. It returns an
// error only if ctx is done.
func Enter(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (leave func(), err error) {
	return EnterWithin(ctx, s, nil, progress)
}

// EnterWithin is like [Enter] for a cluster that must also fit on another machine, such as a container engine's virtual
// machine. See [admission.Queue.Fits].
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

// FirstTurn calls [queue.FirstTurn] for a scenario that [Enter] has admitted.
func FirstTurn(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (_ context.Context, end func()) {
	machine, err := admission.Machine()
	if err != nil {
		return ctx, func() {} // Enter has already reported the error
	}
	return queue.TakeFirstTurn(ctx, machine.Dir, s.Name, label.MeasuresFailover(s), reporter(s, Queued, progress))
}

// reporter returns a function that reports why s is waiting, at most once per reportEvery.
func reporter(s engine.Scenario, prefix string, progress func(engine.Progress)) func(why string) {
	var last time.Time
	return func(why string) {
		if progress != nil && time.Since(last) >= reportEvery {
			last = time.Now()
			progress(engine.Progress{Scenario: s.Name, Phase: prefix + why})
		}
	}
}
