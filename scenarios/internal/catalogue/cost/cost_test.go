package cost

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

func planned(t *testing.T) *engine.Run {
	t.Helper()
	r, err := engine.Planned(Scenario(), cluster.Membershipd, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func verdict(r *engine.Run, c check.Cost) (v check.Verdict) {
	c = withoutMissing(r, c)
	r.Rec.Last(func(h *history.History) { v = check.Judge(c, h).Verdict })
	return v
}

func TestRepeatOutlastsOnlyADisturbance(t *testing.T) {
	const fails = -1
	claim := check.Cost{Work: "a", Limits: []check.CostLimit{{Figure: syncs, Ratio: 1.2}}}
	for name, c := range map[string]struct {
		passes []float64
		want   check.Verdict
	}{
		"the same":       {[]float64{1, 1, 1}, check.Pass},
		"a disturbance":  {[]float64{4, 4, 1, 1, 1}, check.Pass},
		"far above":      {[]float64{9, 9, 9}, check.Fail},
		"one lucky pass": {[]float64{2, 2, 2, 1, 2}, check.Fail},
		"one error":      {[]float64{1, fails, 1, 1}, check.Pass},
		"only errors":    {[]float64{fails, fails, fails}, check.Inconclusive},
	} {
		r, n := planned(t), 0
		err := measureRepeatedly(r, claim, 3, 5, func() (before, now figures, err error) {
			if n++; c.passes[n-1] == fails {
				err = errors.New("no answer")
			}
			return figures{syncs: 1}, figures{syncs: c.passes[n-1]}, err
		})
		if got := verdict(r, claim); got != c.want || n != len(c.passes) || (err != nil) != (got == check.Inconclusive) {
			t.Errorf("%s: %s after %d passes, %v", name, got, n, err)
		}
	}
}

func TestMissingFigureMustBeDeclared(t *testing.T) {
	r, claim := planned(t), check.Cost{Work: "a", Limits: []check.CostLimit{{Figure: syncs}, {Figure: allocations}}}
	r.Rec.Event(claim.Event(allocations, 0, 0))
	if got := verdict(r, claim); got != check.Inconclusive {
		t.Errorf("without a note: %s", got)
	}
	noteMissing(r, figures{allocations: 1}, syncs, allocations)
	if got := verdict(r, claim); got != check.Pass || len(r.Unexamined()) != 1 {
		t.Errorf("with a note: %s, not examined: %q", got, r.Unexamined())
	}
}

func TestOnlyAColdRunMayFillCaches(t *testing.T) {
	r, consumers := planned(t), churns[0]
	for _, l := range consumers.limits().Limits {
		r.Rec.Event(consumers.limits().Event(l.Figure, 0, figures{smallHeap: 4400}[l.Figure]))
	}
	cold := verdict(r, consumers.forRun(r).limits())
	r.Note(cachesFilledNote, "")
	if warm := verdict(r, consumers.forRun(r).limits()); cold != check.Pass || warm != check.Fail {
		t.Errorf("without the warm-up: %s, with it: %s", cold, warm)
	}
}

func TestStallsAddNoLatency(t *testing.T) {
	latencies := []time.Duration{time.Second, time.Millisecond, time.Second, time.Millisecond}
	got := perOperation(figures{syncs: 12}, 2, latencies)
	if want := (figures{syncs: 3, latency: 1000, elapsed: 0.5}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
