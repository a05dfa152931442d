package guest

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/workload"
)

const (
	// recoveredMark marks the end of the applications' recovery period in the history.
	recoveredMark = "recovered"
	// appRecovery is the recovery period after the faults. It exceeds app.Patience, before which the checkers
	// report nothing against an application.
	appRecovery = app.ReactionTimeout + 3*time.Second
)

// forExploration adapts an application's configuration to exploration. It disables the application's aimed faults,
// because the explorer aims its own, and the outage limits, because the faults may stop all work while they
// last.
func forExploration(c app.Config) *app.Config {
	c.Aim, c.Checks.LongestGap, c.Checks.LongestUnhealthy = false, 0, 0
	return &c
}

// appSteps is [steps] for a user's applications, which run continuously from before the faults until they have
// recovered.
func appSteps(guest *app.Runner, load part, x simulated.Exploration) []engine.Step {
	type steps = []engine.Step
	clients, served, after := load.steps()
	connected, watch, recovered := guest.Steps()
	recovered = append(recovered, guest.VerifySteps()...)
	record := recordFaults()
	return slices.Concat(
		steps{engine.StartAll(), engine.Supervise(), engine.Converge("first start"), idle(),
			engine.StartLoad(slices.Insert(clients, 0, workload.Workload(guest))...)}, load.loads.BeforeFaults(), connected,
		steps{engine.Mark(faultsMark), faultPhase(x.FaultsFor, justWait), record, engine.Converge("after the faults")},
		watch, steps{engine.Hold("the application recovers", appRecovery), record}, recovered, served,
		steps{engine.Mark(recoveredMark), engine.PauseLoad(), engine.ReadBackWithin(plan.ReadBackTimeout)}, after,
		steps{engine.Converge("at the end")})
}

func justWait(_ context.Context, _ *engine.Run, wait func()) { wait() }

func appClaims(p plan.Plan, r *engine.Run) []reports.Claim {
	return plan.FinalizeClaims(p.AppClaims(r, engine.Window(faultsMark, recoveredMark)))
}
