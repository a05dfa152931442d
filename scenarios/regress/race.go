package regress

import (
	"context"
	"fmt"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// untilDiverged provokes a race in up to n rounds. It skips the rest once the cluster does not converge
// after a round: another one could repair or hide the damage.
func untilDiverged(n int, round func(i int) []engine.Step) (steps []engine.Step) {
	converged := true
	for i := 1; i <= n; i++ {
		steps = slices.Concat(steps, round(i), []engine.Step{
			engine.Do(fmt.Sprintf("wait up to %v for identical replicas", settleTimeout),
				func(ctx context.Context, r *engine.Run) (err error) {
					converged, err = r.WaitConverged(ctx, fmt.Sprintf("round %d", i), settleTimeout)
					return err
				}).As(engine.StepSpec{Verb: verb.Settle, For: faults.Duration(settleTimeout)})})
	}
	for i, s := range steps {
		steps[i].Do = func(ctx context.Context, r *engine.Run) error {
			if !converged {
				return nil
			}
			return s.Do(ctx, r)
		}
	}
	return steps
}

// roundInForce is [engine.FaultsInForce] for [untilDiverged], whose first round has n faults.
func roundInForce(n int) reports.Claim {
	return engine.Claim("faults-in-force",
		"Every fault took effect: probes found it active while it was injected, and not before or after.",
		check.Faults{Min: n})
}
