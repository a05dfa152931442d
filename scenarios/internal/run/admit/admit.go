// Package admit makes a scenario wait until the machine has capacity for its cluster, and reports the wait as the
// scenario's progress. The machine-wide queue itself is implemented by package admission.
package admit

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/admission"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

// QueuedPrefix is the prefix of [engine.Progress.Phase] while a scenario is waiting.
const QueuedPrefix = "queued: "

const reportEvery = 5 * time.Second

// Enter waits until the machine has capacity for the scenario's cluster. The caller must call leave when the cluster is
// gone. If the queue cannot be used, Enter reports that as progress and admits the scenario at once. It returns an
// error only if ctx is done.
func Enter(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (leave func(), err error) {
	return EnterWithin(ctx, s, nil, progress)
}

// EnterWithin is like [Enter] for a cluster that must also fit on another machine, such as a container engine's virtual
// machine. fits returns how many clusters that machine can hold if each of its CPUs carries perCPU clusters. It may be
// nil.
func EnterWithin(ctx context.Context, s engine.Scenario, fits func(perCPU int) int, progress func(engine.Progress)) (
	leave func(), err error) {
	// Machine returns a private handle on the shared queue, so its fields can describe this scenario's cluster. The
	// queue samples the CPU pressure, and those samples are too short to need ctx.
	machine, err := admission.Machine() //nolint:contextcheck // its samples of the pressure are short
	if err == nil {
		machine.Name = s.Name
		machine.Alone = s.Load == engine.Exclusive
		machine.MostlyIdle = s.Load == engine.Light
		machine.Fits = fits
		leave, err = machine.Enter(ctx, reporter(s, QueuedPrefix, progress))
	}
	// The queue is unusable. Run the scenario without it.
	if err != nil && ctx.Err() == nil {
		reporter(s, "not queued: ", progress)(err.Error())
		return func() {}, nil
	}
	return leave, err
}

// FirstTurn waits until a scenario that [Enter] has admitted may create its cluster. Admitted clusters take turns at
// CPU-heavy phases, so that they do not distort a timed scenario, which measures a failover. See [queue.TakeFirstTurn]
// for the returned context. The caller must call end when the cluster is gone.
func FirstTurn(ctx context.Context, s engine.Scenario, progress func(engine.Progress)) (_ context.Context, end func()) {
	machine, err := admission.Machine()
	if err != nil {
		return ctx, func() {} // Enter has already reported the error
	}
	return queue.TakeFirstTurn(ctx, machine.Dir, s.Name, label.MeasuresFailover(s), reporter(s, QueuedPrefix, progress))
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
