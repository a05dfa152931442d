package suite

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/admission"
	"github.com/unibus/unibus/scenarios/engine"
)

const queuedEvery = 10 * time.Second // between two reports of a queued scenario

// Queued begins the phase of a scenario that waits for CPU.
const Queued = "queued: "

// Enter waits until the machine has enough CPU for one more cluster. Without a folder for the queue
// it does not wait. Its only error is that ctx ended.
func Enter(ctx context.Context, scenario string, progress func(engine.Progress)) (leave func(), err error) {
	return enter(ctx, scenario, progress, false)
}

// EnterAlone is [Enter] for a cluster beside which no other may run.
func EnterAlone(ctx context.Context, scenario string, progress func(engine.Progress)) (leave func(), err error) {
	return enter(ctx, scenario, progress, true)
}

func enter(ctx context.Context, scenario string, progress func(engine.Progress), alone bool) (leave func(), err error) {
	report := func(phase string) {
		if progress != nil {
			progress(engine.Progress{Scenario: scenario, Phase: phase})
		}
	}
	queue, err := admission.Machine()
	if err == nil {
		queue.Alone = alone
		var last time.Time
		leave, err = queue.Enter(ctx, func(why string) {
			if time.Since(last) >= queuedEvery {
				last = time.Now()
				report(Queued + why)
			}
		})
	}
	if err != nil && ctx.Err() == nil {
		report("not queued: " + err.Error())
		return func() {}, nil
	}
	return leave, err
}
