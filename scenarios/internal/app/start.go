package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
)

const (
	upWithin = 5 * time.Minute
	// silentFor is how long after its start an instance that dials no node is tried for a driver.
	silentFor = 15 * time.Second
)

// untested ends a run that can say nothing about the application.
func (g *Guest) untested(format string, args ...any) error {
	notExamined(g.env.Recorder, "The application under faults: it did not start its work, so no fault was injected.")
	return engine.ClusterFailed(fmt.Errorf(format, args...))
}

func (g *Guest) startProject(ctx context.Context) error {
	limit, _ := allowed(g.Checks.Start)
	limit = max(limit, upWithin)
	starting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	switch err := g.stack.Up(starting); {
	case ctx.Err() != nil:
		return ctx.Err()
	case starting.Err() != nil:
		return g.untested("the project did not start within %v; checks.app_start can give it longer", limit)
	case err != nil:
		return g.untested("the project did not start: %s%s", strings.Join(strings.Fields(err.Error()), " "), g.crashed())
	}
	close(g.up)
	return nil
}

// crashed tells of the first instance that has ended for good with an error, after a semicolon.
func (g *Guest) crashed() string {
	for _, in := range g.instances {
		if how := in.ended(); how != "" && !in.finished.Load() {
			return fmt.Sprintf("; %s has ended (%s), see logs/%s", in.name, how, logName(in.name))
		}
	}
	return ""
}

// awaitClosed is false if ctx ends first.
func awaitClosed(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// absent reports whether the instance should have connected, and has not.
func (in *instance) absent() bool {
	needsNoNATS := in.aside || in.spec.Optional || in.guest.Checks.unjudged(in.spec)
	jobIsDone := in.spec.Service != "" && in.finished.Load()
	return !in.watch.connected && !needsNoNATS && !jobIsDone
}

// awaitConnection ends the run if an instance does not connect: faults would not test it.
func (g *Guest) awaitConnection(ctx context.Context, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	problem := func(in *instance) string {
		switch {
		case in.absent():
			return fmt.Sprintf("after %v, %s; see logs/%s", limit, in.watch.absent(), logName(in.name))
		case in.ended() == "" && !slices.ContainsFunc(g.instances, (*instance).isConnected):
			return "no service has connected"
		}
		return ""
	}
	why := g.until(ctx, min(limit, silentFor), problem)
	for range 2 { // now, and when the time is over
		if why != "" && limit > 0 {
			g.findFeeders(ctx)
			why = g.until(ctx, time.Until(deadline), problem)
		}
	}
	switch absent := g.some((*instance).absent); {
	case ctx.Err() != nil:
		return ctx.Err()
	case why == "" && slices.ContainsFunc(g.instances, (*instance).isConnected):
		recordOutcome(g.env.Recorder, appConnects, "")
		return nil
	case len(absent) == 0:
		return g.untested("no application connected to NATS%s. Look at 'compose.files' and 'compose.profiles'", g.crashed())
	case absent[0].watch.last.Distrusts:
		return g.untested("%s does not trust the test's certificate. Name the server's own in 'cluster.certificates'; "+
			"the simulation cannot show it", absent[0].name)
	case absent[0].spec.Service != "" && g.crashed() != "":
		return g.untested("%s did not connect%s", absent[0].name, g.crashed())
	case absent[0].spec.Service != "":
		return g.untested("a service did not connect: %s. If it needs no NATS, name it in 'checks.unjudged'", why)
	}
	recordOutcome(g.env.Recorder, appConnects, "it did not connect: "+why+". It must use NATS_URL, which is a list. "+
		`For a client that takes one URL, write env: {NATS_URL: "${NATS_URL_N1}"}. A program that needs no NATS belongs `+
		"below 'drive' (checks.app_start sets the time to wait; 'any' turns this off)")
	notExamined(g.env.Recorder, "The application under faults: it did not connect, so no fault was injected.")
	return engine.ClusterFailed(errors.New("the application did not connect"))
}

func (in *instance) isConnected() bool { return in.watch.connected }

// awaitWork ends the run if the application accepts nothing of a driver.
func (g *Guest) awaitWork(ctx context.Context, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	await.Until(ctx, watchEvery, func() bool { return g.drivers.failing() == "" || !time.Now().Before(deadline) })
	if why := g.drivers.failing(); why != "" && ctx.Err() == nil {
		return g.untested("the application has no work: %s%s. Correct 'drive'", why, g.crashed())
	}
	return ctx.Err()
}

// learn watches what the instances do without faults.
func (g *Guest) learn(ctx context.Context, d time.Duration) {
	for _, in := range g.some(func(in *instance) bool { return in.spec.Service != "" }) {
		in.watchFromNow() // what a service did at its start, such as creating streams, need not go on
	}
	g.until(ctx, d, func(in *instance) string {
		if in.ended() != "" {
			return ""
		}
		return "the time is not over"
	})
	g.started.Store(true)
	for _, in := range g.instances {
		in.usual = in.watch.activity
		switch {
		case in.spec.Service != "":
			lasts := in.watch.last.Open > 0 || in.usual.sent.steady()
			crashed := in.ended() != "" && !in.finished.Load() && in.watch.last.Logins > 0
			in.aside = !crashed && (!lasts || in.ended() != "")
		case !in.watch.connected && g.Checks.unjudged(in.spec):
			in.aside = true
		case in.ended() != "":
			notExamined(g.env.Recorder, "The application under faults: "+in.about("it ended by itself ("+in.ended())+
				") before the first fault. Let it run until it is stopped, or set 'restart: always'.")
		}
	}
}

// isClient reports whether the instance is broken and judged as one of NATS. A database is none, nor is a
// job that finished before the faults. A service that connects late becomes one.
func (in *instance) isClient() bool { return !in.aside || in.line.Activity().Open > 0 }
