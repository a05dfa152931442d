package suite

import (
	"context"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/admit"
)

// Queued begins the phase of a scenario that waits for CPU.
const Queued = admit.QueuedPrefix

// Enter waits until the machine has enough CPU for one more cluster. Without a folder for the queue
// it does not wait. Its only error is that ctx ended.
func Enter(ctx context.Context, scenario string, progress func(engine.Progress)) (leave func(), err error) {
	return admit.Enter(ctx, engine.Scenario{Name: scenario}, progress)
}

// EnterAlone is [Enter] for a cluster beside which no other may run.
func EnterAlone(ctx context.Context, scenario string, progress func(engine.Progress)) (leave func(), err error) {
	return admit.Enter(ctx, engine.Scenario{Name: scenario, Load: engine.Exclusive}, progress)
}
