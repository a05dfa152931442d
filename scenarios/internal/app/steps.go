package app

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file defines the steps that a Runner adds to a scenario, and implements the recovery check.
// After the last fault, the instances' observations are reset. Each client must then be connected,
// be healthy, and resume the activity that it showed before the faults.
//
// A Runner runs the user's applications, and an instance is one replica. Drivers are the load generators that call the
// application.

const (
	defaultTimeout   = time.Minute // default limit for startup and for recovery
	pollInterval     = 250 * time.Millisecond
	recheckInterval  = 5 * time.Second
	baselineDuration = 4 * time.Second // how long normal activity is observed
)

// parseLimit parses the value of checks.app_start or checks.app_recovery. It returns false, with
// the default limit, if the check is disabled.
func parseLimit(value string) (time.Duration, bool) {
	d, _ := spelling.ParseDuration(value) // validated when the file was loaded
	return cmp.Or(d, defaultTimeout), value != CheckDisabled
}

func singleStep(name string, f func(context.Context) error) []engine.Step {
	return []engine.Step{engine.Do(name, func(ctx context.Context, _ *engine.Run) error { return f(ctx) })}
}

// VerifySteps returns the steps that must follow all of [Runner.Steps]. They stop the drivers, so
// no availability window may include them.
func (g *Runner) VerifySteps() (steps []engine.Step) {
	if len(g.Drive)+len(g.Verify) > 0 {
		steps = singleStep("stop the drivers, and look at the effects", g.verify)
	}
	if g.Compose != nil {
		steps = append(steps, singleStep("find the services that work for others", g.findCallerDrivenPublishes)...)
	}
	return steps
}

// Steps returns three groups of steps, which the caller must place like this:
//
//	before, faults, the cluster converges, watching, [ReactionTimeout] passes, after, the clients stop
func (g *Runner) Steps() (before, watching, after []engine.Step) {
	if limit, ok := parseLimit(g.Checks.Recovery); ok {
		watching = singleStep("watch the application", g.watchRecovery)
		after = singleStep(fmt.Sprintf("wait up to %v until the application works again", limit),
			func(ctx context.Context) error { return g.awaitRecovery(ctx, limit) })
	}
	return g.stepsBeforeFaults(), watching, after
}

// stepsBeforeFaults returns the steps that start the application and record its normal activity, followed by the
// default application faults if they are enabled.
func (g *Runner) stepsBeforeFaults() (steps []engine.Step) {
	limit, mustConnect := parseLimit(g.Checks.Start)
	name := fmt.Sprintf("wait up to %v until the application is connected", limit)
	if !mustConnect {
		name = "look at the application"
	}
	if g.Compose != nil {
		steps = singleStep("start the Compose project", g.startProject)
	}
	if len(g.SetupSteps) > 0 {
		steps = append(steps, singleStep("set the application up", g.runSetup)...)
	}
	steps = append(steps, singleStep(name, func(ctx context.Context) error {
		if mustConnect {
			if err := g.awaitConnection(ctx, limit); err != nil {
				return err
			}
		}
		if err := g.awaitWork(ctx, limit); err != nil {
			return err
		}
		g.recordBaseline(ctx, baselineDuration)
		return ctx.Err()
	})...)
	if g.Aim {
		steps = append(steps, g.defaultFaultSteps()...)
	}
	return steps
}

// pollInstances polls the instances until problem returns "" for all of them, an instance with a problem has exited for
// good, or limit expires. It returns a remaining problem, or "".
func (g *Runner) pollInstances(ctx context.Context, limit time.Duration, problem func(*instance) string) (why string) {
	deadline := time.Now().Add(limit)
	await.Until(ctx, pollInterval, func() bool {
		var permanent bool
		why, permanent = g.pollOnce(problem)
		return why == "" || permanent || !time.Now().Before(deadline)
	})
	return why
}

// pollOnce updates each instance's watch, the summary of its NATS activity since the last reset, and returns the first
// problem, or "". If an instance with a problem has exited for good, it returns that exit instead, as permanent.
func (g *Runner) pollOnce(problem func(*instance) string) (why string, permanent bool) {
	for _, in := range g.instances {
		// Check for an exit first, so that the activity read next includes all that the process did.
		exitText := in.finalExit()
		in.watch.add(in.tap.Activity(), time.Now())
		switch found := problem(in); {
		case found != "" && exitText != "":
			why, permanent = in.withName("it has ended ("+exitText+"), and was not started again"), true
		case why == "":
			why = in.withName(found)
		}
	}
	return why, permanent
}

// recoveryBeganNote is the event that [Runner.watchRecovery] records. Histories from older versions lack
// it.
const recoveryBeganNote = "the application must work again"

// watchRecovery starts the recovery period. It resets all observations, so that only activity from
// now on counts as recovery.
func (g *Runner) watchRecovery(ctx context.Context) error {
	for _, in := range g.instances {
		in.resetWatch()
		in.out.forget() // the operations that the instance has printed so far
		in.healthy.Store(false)
	}
	g.drivers.resetOutcomes()
	g.env.Recorder.Event(history.Event{Kind: "note", Name: recoveryBeganNote})
	return ctx.Err()
}

func (in *instance) resetWatch() {
	now := in.tap.Activity()
	in.watch = watch{firstSample: now, lastSample: now}
}

// awaitRecovery waits up to limit until the instances and drivers work again and no traffic verdict
// is pending, and records the outcome. A failure to recover fails a claim; it is not returned as an
// error.
func (g *Runner) awaitRecovery(ctx context.Context, limit time.Duration) error {
	rec, deadline := g.env.Recorder, time.Now().Add(limit)
	if why, _ := g.pollOnce((*instance).recoveryProblem); why != "" { // a consumer may be blocked by its ack wait
		g.redeliver(ctx, g.tap.SafeToRedeliver(rec.Now()-int64(ReactionTimeout)))
	}
	why := g.pollInstances(ctx, limit, (*instance).recoveryProblem)
	var down []string
	for _, in := range g.instances {
		if why != "" && in.recoveryProblem() != "" {
			down = append(down, in.name)
		}
	}
	await.Until(ctx, recheckInterval, func() bool {
		if why != "" || !time.Now().Before(deadline) {
			return true // recovery has failed already, or the time is up
		}
		// Keep waiting while a driver fails, or a traffic check still expects something, such as a retry.
		const serversUnknown = 0 // the number of servers that each instance was given
		return g.drivers.failureReason() == "" && !g.traffic(serversUnknown).verdictMayChange(rec)
	})
	why = cmp.Or(why, g.drivers.failureReason())
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for _, crasher := range g.crashers {
		g.noteMissedPoints(crasher.MissRemainingPoints())
	}
	if why != "" {
		why = "at the end of the run, " + why + " (checks.app_recovery sets the time to wait; 'any' turns this off)"
	} else {
		g.noteIdleClients()
	}
	recordOutcome(rec, recoveryOutcome, why, down...) // a claim fails later unless why is ""
	return nil
}

// noteIdleClients makes the report list as not checked each client that shows no sign of work after the faults.
func (g *Runner) noteIdleClients() {
	for _, in := range g.instancesWhere((*instance).isClient) {
		reportsOps, _ := in.out.failing()
		hasTraffic := in.watch.sent.seen() || in.watch.received.seen()
		if !reportsOps && !hasTraffic {
			notExamined(g.env.Recorder, "Whether the application does any work: "+in.withName("it is connected after "+
				"the last fault, but it reported no operations, and sent and received no messages."))
		}
	}
}

// recoveryProblem explains why the instance has not recovered, or returns "".
func (in *instance) recoveryProblem() string {
	switch {
	case !in.isClient():
		return ""
	case !in.watch.connected:
		return in.watch.whyDisconnected()
	case in.spec.Health != "" && !in.healthy.Load():
		return "its health URL does not answer 2xx"
	}
	// An idle instance is fine if another instance of the same application is working and receiving
	// messages, because that instance may have taken over all the work.
	for _, other := range in.runner.instances {
		sameApp := other.spec.Name == in.spec.Name
		if sameApp && other.activityProblem() == "" && (other == in || other.watch.received.seen()) {
			return ""
		}
	}
	return in.activityProblem()
}

// activityProblem explains why a connected instance is not doing its work, or returns "".
// Operations that the instance reports in its output take precedence over its message counts.
func (in *instance) activityProblem() string {
	if reportsOps, why := in.out.failing(); reportsOps {
		return why
	}
	return in.watch.missingSince(in.baseline) // baseline is the activity before the faults
}
