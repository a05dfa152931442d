package app

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
)

// This file crashes an application at every crash point: before and after each kind of step that the tap, the proxy
// that records its NATS traffic, has seen it take. The crashes happen one at a time, and a fresh process gets the
// interrupted work before the next crash. So a mistake is blamed on the one crash that exposed it.

// redoTimeout limits the wait for a fresh process to finish the work that was redelivered to it.
const redoTimeout = time.Minute

// A Crasher crashes one application.
type Crasher struct {
	App       string
	Tap       *tap.Tap
	Instances []*tap.Instance
	Recorder  *history.Recorder
	// Restart kills the process that a crash fault has hit, and returns when a fresh process has connected.
	Restart func(ctx context.Context, fault string, hit tap.Hit)

	visited []tap.CrashPoint
}

// CrashAtEveryPoint visits the crash points that it has not visited yet, and records which of them it has hit. It
// returns a sentence for each step with points that it has missed.
func (c *Crasher) CrashAtEveryPoint(ctx context.Context) (missed []string) {
	waiting, cancel := context.WithTimeout(ctx, tap.MaxHandlingTime)
	defer cancel()
	await.Until(waiting, pollInterval, func() bool {
		return !slices.ContainsFunc(c.Instances, (*tap.Instance).BeforeFirstAck)
	})
	crash := func(p tap.CrashPoint) (hit, interrupted bool) { return c.crashAt(ctx, p), ctx.Err() != nil }
	for range 2 { // the second round is for the rare steps that first happen during the first round
		// A further consumer of a visited stream does not count, because a service may name one after each process.
		points := slices.DeleteFunc(c.Tap.CrashPoints(c.Instances...), func(p tap.CrashPoint) bool {
			return slices.ContainsFunc(c.visited, p.SharesStreamAndFault)
		})
		missed = append(missed, c.visit(points, crash, "did not happen again in time")...)
	}
	if ctx.Err() != nil {
		return nil
	}
	return missed
}

// MissRemainingPoints is like [Crasher.CrashAtEveryPoint] for the end of a run: it hits no point.
func (c *Crasher) MissRemainingPoints() (missed []string) {
	points := slices.DeleteFunc(c.Tap.CrashPoints(c.Instances...), func(p tap.CrashPoint) bool {
		return slices.Contains(c.visited, p)
	})
	miss := func(tap.CrashPoint) (hit, interrupted bool) { return false, false }
	return c.visit(points, miss, "first happened after the crashes had begun")
}

// visit calls try for each point. why explains a miss, as a predicate of the point's step.
func (c *Crasher) visit(points []tap.CrashPoint, try func(tap.CrashPoint) (hit, interrupted bool),
	why string) (missed []string) {
	var missedSteps []string
	missedOf := map[string][]string{} // the faults of each step
	c.visited = append(c.visited, points...)
	for _, p := range points {
		hit, interrupted := false, false
		if missedOf[p.Step()] == nil { // after one miss, waiting for the step's other points would only cost time
			hit, interrupted = try(p)
		}
		if interrupted {
			break
		}
		c.Recorder.Event(history.CrashPoint{App: c.App, When: p.String(), Fault: p.Fault, Hit: hit}.Event())
		if hit {
			continue
		}
		if missedOf[p.Step()] == nil {
			missedSteps = append(missedSteps, p.Step())
		}
		missedOf[p.Step()] = append(missedOf[p.Step()], p.Fault)
	}
	for _, step := range missedSteps {
		missed = append(missed, fmt.Sprintf("%s of %s (%s): %s %s.", text.Count(len(missedOf[step]), "crash {point|points}"),
			c.App, strings.Join(missedOf[step], ", "), step, why))
	}
	return missed
}

// crashAt reports whether an instance reached the point in time, and was crashed there.
func (c *Crasher) crashAt(ctx context.Context, p tap.CrashPoint) bool {
	redoCtx, cancel := context.WithTimeout(ctx, redoTimeout)
	defer cancel()
	recovered := func() bool { return !slices.ContainsFunc(c.Instances, (*tap.Instance).Recovering) }
	await.Until(redoCtx, pollInterval, recovered)

	armedCtx, disarm := context.WithCancel(ctx)
	defer disarm()
	hits, recent := c.Tap.ArmCrash(armedCtx, p, c.Instances...)
	// Only first deliveries are hit, so a worker may need one round for its redeliveries and another for new messages.
	defer time.AfterFunc(hitTimeout(recent)+2*c.Tap.HandlingTime(), disarm).Stop()
	hit, ok := <-hits
	if ok {
		c.Restart(ctx, p.Fault, hit)
	}
	return ok
}
