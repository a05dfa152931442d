package app

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/spelling"
)

// This file defines the steps that a Guest adds to a scenario, and implements the recovery check.
// After the last fault, the instances' observations are reset. Each client must then be connected,
// be healthy, and resume the activity that it showed before the faults.

const (
	defaultWait      = time.Minute // default limit for startup and for recovery
	pollInterval     = 250 * time.Millisecond
	recheckInterval  = 5 * time.Second
	baselineDuration = 4 * time.Second // how long normal activity is observed
)

// parseLimit parses the value of checks.app_start or checks.app_recovery. It returns false, with
// the default limit, if the check is disabled.
func parseLimit(value string) (time.Duration, bool) {
	d, _ := spelling.ParseDuration(value) // validated when the file was loaded
	return cmp.Or(d, defaultWait), value != Unchecked
}

func singleStep(name string, f func(context.Context) error) []engine.Step {
	return []engine.Step{engine.Do(name, func(ctx context.Context, _ *engine.Run) error { return f(ctx) })}
}

// Verification returns the steps that must follow all of [Guest.Steps]. They stop the drivers, so
// no availability window may include them.
func (g *Guest) Verification() (steps []engine.Step) {
	if len(g.Drive)+len(g.Verify) > 0 {
		steps = singleStep("stop the drivers, and look at the effects", g.verify)
	}
	if g.Compose != nil {
		steps = append(steps, singleStep("find the services that work for others", g.findCallerDrivenPublishes)...)
	}
	return steps
}

// Steps returns three groups of steps: before runs before the first fault, watching once the
// cluster has converged after the last fault, and after before the clients stop. The caller must
// let [Patience] pass between watching and after.
func (g *Guest) Steps() (before, watching, after []engine.Step) {
	if limit, ok := parseLimit(g.Checks.Recovery); ok {
		watching = singleStep("watch the application", g.watchRecovery)
		after = singleStep(fmt.Sprintf("wait up to %v until the application works again", limit),
			func(ctx context.Context) error { return g.awaitRecovery(ctx, limit) })
	}
	limit, ok := parseLimit(g.Checks.Start)
	name := fmt.Sprintf("wait up to %v until the application is connected", limit)
	if !ok {
		name = "look at the application"
	}
	if g.Compose != nil {
		before = singleStep("start the Compose project", g.startProject)
	}
	if len(g.SetupSteps) > 0 {
		before = append(before, singleStep("set the application up", g.runSetup)...)
	}
	before = append(before, singleStep(name, func(ctx context.Context) error {
		if ok {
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
		before = append(before, g.defaultFaultSteps()...)
	}
	return before, watching, after
}

// pollInstances polls the instances, updating their watches, until problem returns "" for all of
// them, an instance with a problem has exited for good, or limit expires. It returns a remaining
// problem, or "". An exit takes precedence over other problems.
func (g *Guest) pollInstances(ctx context.Context, limit time.Duration, problem func(*instance) string) (why string) {
	deadline := time.Now().Add(limit)
	await.Until(ctx, pollInterval, func() bool {
		hopeless := false
		why = ""
		for _, in := range g.instances {
			// Check for an exit first, so that the activity read next includes all that the process
			// did.
			ended := in.finalExit()
			in.watch.add(in.tap.Activity(), time.Now())
			instanceProblem := problem(in)
			if instanceProblem != "" && ended != "" {
				instanceProblem, hopeless = "it has ended ("+ended+"), and was not started again", true
				why = ""
			}
			why = cmp.Or(why, in.withName(instanceProblem))
		}
		return why == "" || hopeless || !time.Now().Before(deadline)
	})
	return why
}

// watchedNote is the event that [Guest.watchRecovery] records. Histories from older versions lack
// it.
const watchedNote = "the application must work again"

// watchRecovery starts the recovery period. It resets all observations, so that only activity from
// now on counts as recovery.
func (g *Guest) watchRecovery(ctx context.Context) error {
	for _, in := range g.instances {
		in.resetWatch()
		in.out.forget()
		in.healthy.Store(false)
	}
	g.drivers.resetOutcomes()
	g.env.Recorder.Event(history.Event{Kind: "note", Name: watchedNote})
	return ctx.Err()
}

func (in *instance) resetWatch() {
	now := in.tap.Activity()
	in.watch = watch{began: now, last: now}
}

// awaitRecovery waits up to limit until the instances and drivers work again and no traffic verdict
// is pending, and records the outcome. A failure to recover fails a claim; it is not returned as an
// error.
func (g *Guest) awaitRecovery(ctx context.Context, limit time.Duration) error {
	rec, deadline := g.env.Recorder, time.Now().Add(limit)
	why := g.pollInstances(ctx, limit, (*instance).recoveryProblem)
	var down []string
	for _, in := range g.instances {
		if why != "" && in.recoveryProblem() != "" {
			down = append(down, in.name)
		}
	}
	await.Until(ctx, recheckInterval, func() bool {
		return why != "" || !time.Now().Before(deadline) || g.drivers.failing() == "" && !g.traffic(0).verdictMayChange(rec)
	})
	why = cmp.Or(why, g.drivers.failing())
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if why != "" {
		why = "at the end of the run, " + why + " (checks.app_recovery sets the time to wait; 'any' turns this off)"
	}
	for _, in := range g.instancesWhere((*instance).isClient) {
		if reports, _ := in.out.failing(); why == "" && !reports && !in.watch.sent.seen() && !in.watch.received.seen() {
			notExamined(rec, "The work of the application: "+in.withName("it is connected after the last fault, "+
				"but it reports no operations, and sent and received no message."))
		}
	}
	recordOutcome(rec, recoveryOutcome, why, down...)
	return nil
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
	for _, other := range in.guest.instances {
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
	if reports, why := in.out.failing(); reports {
		return why
	}
	return in.watch.missingSince(in.baseline)
}
