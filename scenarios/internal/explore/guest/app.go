package guest

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file builds the scenario in which the explorer, which searches for failures by injecting random faults into a
// simulated cluster, tests a user's own application. The application's claims, the properties that are checked
// afterwards, cover the time between two marks in the run's history: faultsMark and recoveredMark.

const (
	// recoveredMark marks the end of the applications' recovery period in the history.
	recoveredMark = "recovered"
	// appRecovery is the recovery period after the faults. It exceeds app.ReactionTimeout, before which the checkers
	// report nothing against an application.
	appRecovery = app.ReactionTimeout + 3*time.Second
)

// forExploration adapts an application's configuration to exploration. It disables the default faults against the
// application (Aim), because the explorer injects its own, and the outage limits, because the faults may stop all work
// while they last.
func forExploration(c app.Config) *app.Config {
	c.Aim = false
	c.Checks.LongestGap = 0
	c.Checks.LongestUnhealthy = 0
	return &c
}

// appSteps returns the steps of the scenario. The application runs continuously from before the faults until it has
// recovered. load holds the test clients that run next to it.
func appSteps(application *app.Runner, load workloadPart, x simulated.Exploration) []engine.Step {
	clients, awaitClients, afterReadBack := load.steps()
	awaitConnected, watchRecovery, awaitRecovered := application.Steps()
	awaitRecovered = append(awaitRecovered, application.VerifySteps()...)
	record := recordFaults() // copies the faults that the explorer has injected since the last time into the history

	// Start the cluster, and after a random idle time the application and the test clients.
	steps := []engine.Step{engine.StartAll(), engine.Supervise(), engine.Converge("first start"), idle(),
		engine.StartLoad(slices.Insert(clients, 0, workload.Workload(application))...)}
	steps = append(steps, load.loads.BeforeFaults()...)
	steps = append(steps, awaitConnected...)

	// Let the explorer inject faults.
	steps = append(steps, engine.Mark(faultsMark), faultPhase(x.FaultsFor, justWait), record,
		engine.Converge("after the faults"))

	// Give the application time to recover.
	steps = append(steps, watchRecovery...)
	steps = append(steps, engine.Hold("the application recovers", appRecovery), record)
	steps = append(steps, awaitRecovered...)
	steps = append(steps, awaitClients...)

	// Stop the traffic, and read the streams back for the checkers.
	steps = append(steps, engine.Mark(recoveredMark), engine.PauseLoad(), engine.ReadBackWithin(plan.ReadBackTimeout))
	steps = append(steps, afterReadBack...)
	return append(steps, engine.Converge("at the end"))
}

// justWait ends the fault phase by waiting for the faults that are still running. Unlike [pauseIfLong], it never
// pauses the clients.
func justWait(_ context.Context, _ *engine.Run, wait func()) { wait() }

// appClaims returns the application's claims, with unique IDs.
func appClaims(p plan.Plan, r *engine.Run) []reports.Claim {
	return plan.FinalizeClaims(p.AppClaims(r, engine.Window(faultsMark, recoveredMark)))
}
