package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
)

// This file implements the steps before the first fault: start the Compose project, wait until the
// instances are connected and the drivers' requests succeed, and record a baseline of normal
// activity. If the application does not get that far, the run is aborted, because faults would not
// test it.
//
// An instance is one replica of the user's application: a container of a Compose service, or a program on the host.
// Drivers are the harness's load generators, which give the application work.

const (
	minProjectStartTimeout = 5 * time.Minute
	// connectGrace is how long instances get to connect before [Runner.markNonClients] looks for instances
	// that give the others work without using NATS themselves.
	connectGrace = 15 * time.Second
)

// abortUntested notes for the report that the application was not tested, and returns the error that ends the run.
func (g *Runner) abortUntested(format string, args ...any) error {
	notExamined(g.env.Recorder, "How the application handles faults: it did not start its work, so no fault was injected.")
	return engine.ClusterFailed(fmt.Errorf(format, args...))
}

func (g *Runner) startProject(ctx context.Context) error {
	limit, _ := parseLimit(g.Checks.Start) // the default limit applies even if the user has disabled the check
	limit = max(limit, minProjectStartTimeout)
	starting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	switch err := g.stack.Up(starting); {
	case ctx.Err() != nil:
		return ctx.Err()
	case starting.Err() != nil:
		return g.abortUntested("the project did not start within %v; checks.app_start can give it longer", limit)
	case err != nil:
		return g.abortUntested("the project did not start: %s%s", strings.Join(strings.Fields(err.Error()), " "),
			g.crashSuffix())
	}
	close(g.projectUp)
	return nil
}

// crashSuffix describes the first instance that failed and will not be restarted, as a suffix (";
// ...") for an error message. It returns "" if there is none.
func (g *Runner) crashSuffix() string {
	for _, in := range g.instances {
		if how := in.finalExit(); how != "" && !in.exitedCleanly.Load() {
			return fmt.Sprintf("; %s has ended (%s), see logs/%s", in.name, how, logName(in.name))
		}
	}
	return ""
}

// awaitClosed waits until c is closed, and returns false if ctx is done first.
func awaitClosed(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// missingConnection reports whether the instance is expected to connect to NATS but has not.
func (in *instance) missingConnection() bool {
	needsNoNATS := in.nonClient || in.spec.Optional || in.runner.Checks.mayBeIdle(in.spec)
	jobIsDone := in.spec.Service != "" && in.exitedCleanly.Load()
	return !in.watch.connected && !needsNoNATS && !jobIsDone
}

// awaitConnection waits up to limit until every instance that needs NATS has connected, and at
// least one has. Otherwise it returns an error that ends the run.
func (g *Runner) awaitConnection(ctx context.Context, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	// problem says why the wait must go on for an instance. pollInstances returns one such reason, or "" for none.
	problem := func(in *instance) string {
		switch {
		case in.missingConnection():
			return fmt.Sprintf("after %v, %s; see logs/%s", limit, in.watch.whyDisconnected(), logName(in.name))
		case !in.hasExitedForGood() && !g.anyConnected():
			return "no service has connected"
		}
		return ""
	}
	why := g.pollInstances(ctx, min(limit, connectGrace), problem)
	// Look twice for instances that need no NATS: after the grace period, and again when the limit has expired.
	for range 2 {
		if why != "" && limit > 0 {
			g.markNonClients(ctx)
			why = g.pollInstances(ctx, time.Until(deadline), problem)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if why != "" || !g.anyConnected() {
		return g.abortUnconnected(why)
	}
	recordOutcome(g.env.Recorder, connectOutcome, "") // no problem, so the app-connects claim passes
	return nil
}

// abortUnconnected returns the error that ends a run whose application did not connect, with advice for the likely
// cause. why is the problem that remained when the wait ended.
func (g *Runner) abortUnconnected(why string) error {
	switch unconnected := g.instancesWhere((*instance).missingConnection); {
	case len(unconnected) == 0:
		return g.abortUntested("no application connected to NATS%s. Look at 'compose.files' and 'compose.profiles'",
			g.crashSuffix())
	case unconnected[0].watch.lastSample.TLSFailed:
		return g.abortUntested("%s does not trust the test's certificate. Name the server's own in 'cluster.certificates'; "+
			"the simulation cannot show it", unconnected[0].name)
	case unconnected[0].spec.Service != "" && g.crashSuffix() != "":
		return g.abortUntested("%s did not connect%s", unconnected[0].name, g.crashSuffix())
	case unconnected[0].spec.Service != "":
		return g.abortUntested("a service did not connect: %s. If it needs no NATS, name it in 'checks.unjudged'", why)
	}
	// A program on the host did not connect. This fails the app-connects claim.
	recordOutcome(g.env.Recorder, connectOutcome, "it did not connect: "+why+". It must use NATS_URL, which is a list. "+
		`For a client that takes one URL, write env: {NATS_URL: "${NATS_URL_N1}"}. A program that needs no NATS belongs `+
		"below 'drive' (checks.app_start sets the time to wait; 'any' turns this off)")
	notExamined(g.env.Recorder, "How the application handles faults: it did not connect, so no fault was injected.")
	return engine.ClusterFailed(errors.New("the application did not connect"))
}

func (g *Runner) anyConnected() bool {
	return slices.ContainsFunc(g.instances, func(in *instance) bool { return in.watch.connected })
}

// awaitWork waits up to limit until every driver's requests succeed. Otherwise it returns an error
// that ends the run.
func (g *Runner) awaitWork(ctx context.Context, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	await.Until(ctx, pollInterval, func() bool { return g.drivers.failureReason() == "" || !time.Now().Before(deadline) })
	if why := g.drivers.failureReason(); why != "" && ctx.Err() == nil {
		return g.abortUntested("the application has no work: %s%s. Correct 'drive'", why, g.crashSuffix())
	}
	return ctx.Err()
}

// recordBaseline observes the instances for d without faults. It stores each instance's activity
// for the recovery check, and decides which instances are not NATS clients.
func (g *Runner) recordBaseline(ctx context.Context, d time.Duration) {
	for _, in := range g.instancesWhere(func(in *instance) bool { return in.spec.Service != "" }) {
		in.resetWatch() // ignore startup work, such as creating streams
	}
	// Report a dummy problem to keep polling for all of d, unless every instance has exited.
	g.pollInstances(ctx, d, func(in *instance) string {
		if in.hasExitedForGood() {
			return ""
		}
		return "the time is not over"
	})
	g.faultsBegun.Store(true)
	for _, in := range g.instances {
		in.baseline = in.watch.activity
		switch {
		case in.spec.Service != "":
			in.nonClient = !in.serviceActsAsClient()
		case !in.watch.connected && g.Checks.mayBeIdle(in.spec):
			in.nonClient = true
		case in.hasExitedForGood():
			notExamined(g.env.Recorder, "How the application handles faults: "+in.withName("it ended by itself ("+
				in.finalExit())+") before the first fault. Let it run until it is stopped, or set 'restart: always'.")
		}
	}
}

// serviceActsAsClient reports whether a Compose service behaved like a NATS client during the baseline. A service that
// is not using NATS by then, or has exited, is a database or a one-off job, unless it connected and then crashed.
func (in *instance) serviceActsAsClient() bool {
	latest := in.watch.lastSample
	if in.hasExitedForGood() {
		return !in.exitedCleanly.Load() && latest.Logins > 0
	}
	return latest.Open > 0 || in.baseline.sent.steady()
}

// isClient reports whether the instance is treated as a NATS client, which is targeted by faults
// and must recover. A database is not a client, nor is a job that finished before the faults. Any
// instance counts as a client while it has a connection open.
func (in *instance) isClient() bool { return !in.nonClient || in.tap.Activity().Open > 0 }
