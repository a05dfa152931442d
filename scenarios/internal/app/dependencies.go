package app

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
)

// This file injects faults into dependencies: the services of a Compose project that are not NATS clients, such as a
// database or a cache. Kills and pauses work as for any instance (faults.go). A cut differs, because a dependency has
// no NATS connections to close. It closes all of the dependency's TCP connections instead.
//
// The default faults include such a cut for each dependency that a 'verify' command names. It makes the
// application's writes fail, and so finds a handler that acks a message although its write failed. A kill would do
// that too. But nothing in a Compose file shows whether a service keeps its data across a kill, and a cut is harmless
// to a service that has its data only in memory.

// dependencyOutage is how long the default cut lasts after the first request has run into it. That request may be a
// monitor's, so the application's handling time is added, in which a batch worker writes at least once.
const dependencyOutage = 5 * time.Second

func (in *instance) isDependency() bool { return in.spec.Service != "" && !in.isClient() }

var notInWord = regexp.MustCompile(`[^a-z0-9]+`)

// names reports whether the command runs in the application's service, or mentions that service. "psql -h my-db" and
// "psql -p ${PORT_MY_DB_5432}" both mention my-db.
func (v Verify) names(s Spec) bool {
	words := func(text string) string { return notInWord.ReplaceAllString(" "+strings.ToLower(text)+" ", " ") }
	return s.hasName(v.In) || strings.Contains(words(v.Run), words(s.Service))
}

// cutOffVerified cuts off the dependencies that 'verify' commands name, one service at a time.
func (g *Runner) cutOffVerified(ctx context.Context) error {
	var spared []string
	for _, s := range g.Specs {
		victims := g.instancesWhere(func(in *instance) bool {
			return in.spec.Name == s.Name && in.isDependency() && !in.hasExitedForGood()
		})
		if len(victims) == 0 {
			continue
		}
		if !slices.ContainsFunc(g.Verify, func(v Verify) bool { return v.names(s) }) {
			spared = append(spared, s.Name)
			continue
		}
		// A machine on which the cut is impossible must not fail a run that did not ask for it.
		if err := g.cutOffUntilNoticed(ctx, victims); err != nil {
			notExamined(g.env.Recorder, fmt.Sprintf("How the application handles an outage of %s: %v.", s.Name, err))
		}
		// Let the application work again, so that the next fault does not prolong this outage.
		g.drivers.resetOutcomes()
		working, cancel := context.WithTimeout(ctx, reconnectTimeout)
		await.Until(working, pollInterval, func() bool { return g.drivers.failureReason() == "" })
		cancel()
		if err := g.redeliverLeftovers(ctx); err != nil {
			return err
		}
	}
	if len(spared) > 0 {
		notExamined(g.env.Recorder, "How the application handles an outage of "+strings.Join(spared, " or ")+
			": the default faults cut off only what 'verify' names. Add {fault: isolate, target: SERVICE} to 'faults'.")
	}
	return ctx.Err()
}

// cutOffUntilNoticed injects the default outage into the instances of one service.
func (g *Runner) cutOffUntilNoticed(ctx context.Context, victims []*instance) error {
	began, timeout := g.env.Recorder.Now(), (busyHitTimeout + g.handlingTime).Round(time.Second)
	resume := g.pauseWithWork(ctx)
	defer resume()
	var noticed atomic.Bool
	hold := func(outage Outage) {
		resume()
		waiting, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if await.Until(waiting, pollInterval, func() bool { return noticed.Load() || outage.Noticed(waiting) }) {
			noticed.Store(true)
			await.Sleep(ctx, dependencyOutage+g.handlingTime)
		}
	}
	err := await.Each(len(victims), func(i int) error {
		return victims[i].cutOff(ctx, engine.StepSpec{Label: "aim-outage", Verb: cutApp}, began, hold)
	})
	if err != nil {
		return err
	}
	if !noticed.Load() {
		return fmt.Errorf("nothing tried to reach it in the %v for which it was cut off", timeout)
	}
	g.noteIdleStages(victims[0].spec.Name, began)
	return nil
}

// cutOff makes a dependency unreachable until hold returns. The fault is recorded only if the cut succeeds, but as of
// decidedAt, so that it covers whatever the preparations have disturbed.
func (in *instance) cutOff(ctx context.Context, s engine.StepSpec, decidedAt int64, hold func(Outage)) error {
	if in.currentProcess() == nil {
		return fmt.Errorf("cannot cut off %s: it is not running", in.name)
	}
	outage, err := in.runner.stack.CutOff(ctx, in.name)
	if err != nil {
		return fmt.Errorf("cannot cut off %s: %w", in.name, err)
	}
	f := in.beginFault(s, decidedAt, "it is reachable")
	f.recordActive(atNow, true /* confirmed */, "the connections of "+in.name+" were closed, and new ones refused")
	hold(outage)
	f.heal(func() { err = outage.End(ctx) }, "it is reachable again")
	return err
}

// awaitReady waits until a dependency runs and passes its health check, for as long as a first start may take. If it
// does not, the claims or the 'verify' commands show the consequences.
func (in *instance) awaitReady(ctx context.Context) {
	limit, _ := parseLimit(in.runner.Checks.Start)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := in.runner.stack.AwaitReady(ctx, in.name); err != nil {
		in.runner.env.Logger().Warn("a service is not ready after its fault", "service", in.name, "error", err)
	}
}
