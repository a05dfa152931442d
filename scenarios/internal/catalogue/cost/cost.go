// Package cost contains the scenarios that measure the resources a build uses, such as syncs, allocations, CPU time
// and memory. They catch builds that lose no data but are still unfit, because they sync twice as often or keep a
// goroutine for each closed connection. docs/ci.md explains how users accept an increase.
//
// The scenario "cost" has three parts. It runs the same operations (work.go) on the build under test and on a
// reference build, and compares their usage (meter.go, compare.go). It creates and removes many objects on a third
// cluster to find leaks (leaks.go, retained.go). And it checks that no flag's default has changed unnoticed
// (defaults.go).
//
// The scenario "aged-store" compares the build with plain nats-server on a store that has seen many writes
// (aged.go).
//
// Throughout the package, a "work" is one kind of operation, and a "figure" is one measured quantity.
package cost

import (
	"context"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Scenario returns the scenario "cost", which compares the build under test with the previous release or, if that
// is not available, with the counts in recorded.json.
func Scenario() engine.Scenario { return scenario(readRecord) }

// A comparison runs the same operations on the build under test and on the reference build.
type comparison struct {
	build, reference *testCluster
	recorded         recordedCosts // used instead if reference is nil
}

// clusters returns the cluster of the build under test, followed by the reference cluster if there is one.
func (t *comparison) clusters() []*testCluster {
	if t.reference == nil {
		return []*testCluster{t.build}
	}
	return []*testCluster{t.build, t.reference}
}

// scenario builds the scenario "cost". It calls recorded for the expected counts if there is no reference build.
func scenario(recorded func() (recordedCosts, error)) engine.Scenario {
	return engine.Scenario{
		Name: "cost", Family: "cost", Only: cluster.Membershipd, Seconds: 70,
		Doc: "this build and the previous release run the same operations: this build stays within the limits for extra " +
			"resource use, has no leaks, and changes no flag default unless the change is recorded",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		// The scenario measures real processes, so no other cluster may share the machine. No claim needs polls of the
		// health endpoints.
		Load:    engine.Exclusive,
		Cluster: engine.Cluster{PowerFS: true, TLS: true, Sync: "always", Accounts: []string{workload.SystemAccount}},
		Mode:    engine.Mode{MeasuresCost: true},
		Observe: engine.Observe{Unsampled: true},
		Steps: func(*engine.Plan) []engine.Step {
			both := &comparison{}
			leaks := &leakSearch{}
			steps := []engine.Step{
				engine.StartAll(),
				inParallel("start the reference, and a cluster for the rounds", leaks.start,
					func(ctx context.Context, r *engine.Run) error { return both.startReference(ctx, r, recorded) }),
				engine.Do("read the defaults of the flags", checkDefaults),
				engine.Converge("first start"),
				inParallel("create streams and a role, and warm up", leaks.warmUp, both.prepareBoth),
			}
			// The leak search has a round for each churn, or kind of object, in which it creates and removes many of them.
			// A node keeps removed objects for a few seconds (lingerTime), so a round cannot be measured at once. To use
			// that time, the works are split into groups, which are compared on the other two clusters meanwhile:
			//
			//	group 0, round 0, group 1, measure round 0, round 1, group 2, measure round 1, ...
			//
			// Group 0, which has the idle work, follows no round.
			groupSize := len(works) / (len(churns) + 1)
			for i, group := range slices.Collect(slices.Chunk(works, groupSize)) {
				var compared []engine.Step
				for _, w := range group {
					compared = append(compared, both.compare(w))
				}
				if i > 0 && i <= len(churns) {
					compared = leaks.wrapSteps(churns[i-1], compared)
				}
				steps = append(steps, compared...)
			}
			return steps
		},
		Claims: claims,
	}
}

// inParallel returns a step that runs all parts concurrently.
func inParallel(name string, parts ...func(context.Context, *engine.Run) error) engine.Step {
	return engine.Do(name, func(ctx context.Context, r *engine.Run) error {
		return await.Each(len(parts), func(i int) error { return parts[i](ctx, r) })
	})
}

func claims(r *engine.Run) []reports.Claim {
	cs := []reports.Claim{engine.Converged(r), defaultsClaim()}
	for _, w := range works {
		if c := withoutMissing(r, w.limits()); len(c.Limits) > 0 {
			cs = append(cs, engine.Claim(w.name,
				"Resource use stays within the limits, relative to the previous release, for "+w.unit+".", c))
		}
	}
	for _, c := range churns {
		cs = append(cs, engine.Claim(c.name,
			"Goroutines, file descriptors and the live heap return to their earlier levels after "+
				c.what+" are removed.", withoutMissing(r, c.forRun(r).limits())))
	}
	return cs
}

// notCountedNote is the name of a note in the history. Its detail is a figure or a work that the run cannot measure or
// cannot compare. The claims leave those out; a figure that is missing without such a note makes its claim
// inconclusive.
const notCountedNote = "not counted"

// noteMissing records a [notCountedNote] note, and a remark in the report, for each wanted figure that was not
// measured.
func noteMissing(r *engine.Run, measured figures, want ...string) {
	for _, figure := range want {
		if _, ok := measured[figure]; !ok {
			r.Note(notCountedNote, figure)
			r.NotExamined("The figure " + figure + ": this machine cannot count it.")
		}
	}
}

// withoutMissing returns c without the limits on figures and works for which the run has a [notCountedNote] note.
func withoutMissing(r *engine.Run, c check.Cost) check.Cost {
	r.Rec.Last(func(h *history.History) {
		for _, e := range h.Events {
			if e.Name == notCountedNote {
				c.Limits = slices.DeleteFunc(c.Limits, func(l check.CostLimit) bool {
					return e.Detail == l.Figure || e.Detail == c.Work
				})
			}
		}
	})
	return c
}

// measureRepeatedly calls measure at least minCount times and records the figures that c limits. measure returns
// the figures of the reference build (before) and of the build under test (now).
//
// The checker uses the median. While a median is above its limit, measuring continues up to maxCount times: noise
// from a busy machine then drops out of the median, but a real regression does not. Two failed measurements are
// tolerated, because a busy machine can cause leader changes.
func measureRepeatedly(r *engine.Run, c check.Cost, minCount, maxCount int,
	measure func() (before, now figures, _ error)) error {
	const maxFailures = 2
	c = withoutMissing(r, c)
	var samples history.History
	for done, failures := 0, 0; done < maxCount; {
		before, now, err := measure()
		if err != nil {
			failures++
			if failures > maxFailures {
				return err
			}
			r.Note("a measurement of "+c.Work+" failed", err.Error())
			continue
		}
		for _, l := range c.Limits {
			if v, ok := now[l.Figure]; ok {
				e := c.Event(l.Figure, before[l.Figure], v)
				samples.Events = append(samples.Events, e)
				r.Rec.Event(e)
			}
		}
		done++
		if done >= minCount && isDecided(c, &samples, done) {
			break
		}
	}
	return nil
}

// isDecided reports whether measuring can stop: either all figures are within their limits, or one is far above its
// limit. The second case saves time, because each measurement of a very slow build takes long.
func isDecided(c check.Cost, h *history.History, measurements int) bool {
	const farAboveFactor, minMeasurements = 5, 3
	result := check.Judge(c, h)
	isFarAbove := slices.ContainsFunc(c.Rows(result), func(row check.CostRow) bool {
		return row.Now > farAboveFactor*row.Limit
	})
	return result.Verdict == check.Pass || (isFarAbove && measurements >= minMeasurements)
}
