// Package cost has the scenarios that measure what a build uses. scenarios/COST.md has the method.
//
//	work.go ── in turn ─┬─> the build under test ─┬─ meter.go ─> compare.go ─> check.Cost
//	   │                └─> the reference ────────┘
//	   └────── in rounds ─> the build under test ─── level.go ─> leaks.go ───> check.Cost
//
//	aged_data.go ─> the build under test, and nats-server ─ aged_meter.go ─> aged.go ─> check.Measured
package cost

import (
	"context"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Scenario compares the build with the previous release, or with the recorded counts.
func Scenario() engine.Scenario { return scenario(readRecord) }

// A trial gives the same work to two clusters.
type trial struct {
	build, reference *site
	recorded         record // if there is no reference
}

func (t *trial) sites() []*site {
	if t.reference == nil {
		return []*site{t.build}
	}
	return []*site{t.build, t.reference}
}

func scenario(recorded func() (record, error)) engine.Scenario {
	return engine.Scenario{
		Name: "cost", Family: "cost", Only: cluster.Membershipd, Seconds: 70,
		Doc: "the build and the previous release do the same work in turn: the build uses no more, leaks nothing, and " +
			"has the recorded defaults",
		Needs:   []cluster.Capability{cluster.CapLifecycle},
		Metered: true, Alone: true, Unsampled: true, PowerFS: true, TLS: true, Sync: "always",
		Accounts: []string{workload.SystemAccount},
		Steps: func(*engine.Plan) []engine.Step {
			t, l := &trial{}, &leakSearch{}
			steps := []engine.Step{
				engine.StartAll(),
				together("start the reference, and a cluster for the rounds", l.start,
					func(ctx context.Context, r *engine.Run) error { return t.startReference(ctx, r, recorded) }),
				engine.Do("read the defaults of the flags", checkDefaults),
				engine.Converge("first start"),
				together("create streams and a role, and warm up", l.warmUp, t.prepareBoth),
			}
			// The other clusters work while what a round has removed still lingers.
			for i, some := range slices.Collect(slices.Chunk(works, len(works)/(len(churns)+1))) {
				var compared []engine.Step
				for _, w := range some {
					compared = append(compared, t.compare(w))
				}
				if i > 0 && i <= len(churns) {
					compared = l.around(churns[i-1], compared)
				}
				steps = append(steps, compared...)
			}
			return steps
		},
		Claims: claims,
	}
}

func together(name string, parts ...func(context.Context, *engine.Run) error) engine.Step {
	return engine.Do(name, func(ctx context.Context, r *engine.Run) error {
		return await.Each(len(parts), func(i int) error { return parts[i](ctx, r) })
	})
}

func claims(r *engine.Run) []reports.Claim {
	cs := []reports.Claim{engine.Converged(r), defaultsClaim()}
	for _, w := range works {
		if c := counted(r, w.limits()); len(c.Limits) > 0 {
			cs = append(cs, engine.Claim(w.name, "The cluster uses no more than before for "+w.unit+".", c))
		}
	}
	for _, c := range churns {
		cs = append(cs, engine.Claim(c.name, "Goroutines, descriptors and the live heap return to their level after "+
			c.what+" are removed.", counted(r, c.asRecorded(r).limits())))
	}
	return cs
}

// notCounted names the note with a figure or a work that the run cannot count, or cannot compare.
const notCounted = "not counted"

// noteMissing tells the reader and the claims which of the figures a first reading lacks.
func noteMissing(r *engine.Run, have figures, want ...string) {
	for _, figure := range want {
		if _, ok := have[figure]; !ok {
			r.Note(notCounted, figure)
			r.NotExamined("The figure " + figure + ": this machine cannot count it.")
		}
	}
}

// counted leaves out the limits of the figures and works that the run has declared missing.
func counted(r *engine.Run, c check.Cost) check.Cost {
	r.Rec.Last(func(h *history.History) {
		for _, e := range h.Events {
			if e.Name == notCounted {
				c.Limits = slices.DeleteFunc(c.Limits, func(l check.CostLimit) bool {
					return e.Detail == l.Figure || e.Detail == c.Work
				})
			}
		}
	})
	return c
}

// repeat measures at least so many times. While a median is above its limit it goes on, up to most times: a
// disturbance passes, and a cost stays. A measurement may fail twice, because a busy machine moves leaders.
func repeat(r *engine.Run, c check.Cost, least, most int, measure func() (before, now figures, _ error)) error {
	const maxFailures = 2
	c = counted(r, c)
	var own history.History
	for done, failures := 0, 0; done < most; {
		before, now, err := measure()
		if err != nil {
			if failures++; failures > maxFailures {
				return err
			}
			r.Note("a measurement of "+c.Work+" failed", err.Error())
			continue
		}
		for _, l := range c.Limits {
			if v, ok := now[l.Figure]; ok {
				e := c.Event(l.Figure, before[l.Figure], v)
				own.Events = append(own.Events, e)
				r.Rec.Event(e)
			}
		}
		if done++; done >= least && isDecided(c, &own, done) {
			break
		}
	}
	return nil
}

// isDecided ends the measurements early for a figure far above its limit: a very slow build takes long for each.
func isDecided(c check.Cost, h *history.History, measurements int) bool {
	const farAbove, enough = 5, 3
	result := check.Judge(c, h)
	isFar := slices.ContainsFunc(c.Rows(result), func(row check.CostRow) bool { return row.Now > farAbove*row.Limit })
	return result.Verdict == check.Pass || isFar && measurements >= enough
}
