package scenarios_test

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// timeBound returns the seconds for which a claim lets clients go unserved, or 0.
func timeBound(t *testing.T, c reports.Claim) (float64, check.Window) {
	t.Helper()
	var p check.Availability // check.ClientGaps has the same names
	if err := json.Unmarshal(c.Spec.Params, &p); err != nil {
		t.Fatal(err)
	}
	return max(p.MaxGapSeconds, p.WithinSeconds), p.Window
}

// A window that may end before its bound fails a cluster that keeps the bound, or passes one that
// never recovers. So after its last fault it waits for evidence, or for longer than the bound.
func TestNoWindowIsShorterThanItsBound(t *testing.T) {
	for _, s := range scenarios.All() {
		r := enginetest.DryRun(t, s, enginetest.Kinds(s)[0], 7, false)
		for _, c := range s.Claims(r) {
			if bound, w := timeBound(t, c); bound > 0 && !outlasts(r.Steps, w, bound) {
				t.Errorf("%s: the window of %s may end before its %g s; add waitfor.Evidence(%q)", s.Name, c.ID, bound, w.To)
			}
		}
	}
}

func outlasts(steps []engine.Step, w check.Window, seconds float64) bool {
	mark := func(name string) int {
		return slices.IndexFunc(steps, func(s engine.Step) bool { return s.Kind == engine.KindMark && s.Spec.Label == name })
	}
	for _, s := range slices.Backward(steps[mark(w.From):mark(w.To)]) {
		if s.Kind == engine.KindInject {
			break
		}
		if s.Spec.Verb == verb.WaitEvidence && s.Spec.Label == w.To {
			return true
		}
		seconds -= time.Duration(s.Spec.For).Seconds()
	}
	return seconds < 0
}

// derived returns the claims that the gate derives from the inputs of a bundle.
func derived(scenario, inputs string) ([]reports.Claim, error) {
	want, err := scenarios.Expected(reports.Evidence{Scenario: scenario, Inputs: json.RawMessage(inputs),
		Build: reports.Build{Kind: string(cluster.Membershipd)}}, &history.History{})
	return want.Claims, err
}

func failoverAfter(d time.Duration) string {
	return fmt.Sprintf(`{"fast_failover":true,"failover_after":%d}`, d)
}

// Builds with fast failover have tighter bounds. Only those that include a silence follow the setting.
func TestBoundsFollowTheRecordedFailover(t *testing.T) {
	inputs := []string{`{}`, `{"fast_failover":true}`, failoverAfter(failover.ShortTimeout),
		failoverAfter(failover.DefaultTimeout), failoverAfter(failover.MaxTimeout)}
	for _, c := range []struct {
		scenario, id string
		bounds       []float64
	}{
		{"node-kill", "write-gap", []float64{25, 3, 3, 3, 3}},
		{"dataplane-kill", "kill-leader-served", []float64{30, 3, 3, 3, 3}},
		{"disk-short", "quorum-writes", []float64{25, 3.8, 3.8, 3.8, 3.8}},
		{"dataplane-pause", "pause-leader-core-moved", []float64{6, 3.8, 3.8, 3.8, 3.8}},
		{"dataplane-pause", "pause-leader-served", []float64{30, 3.8, 3.8, 6.1, 8.1}},
		{"partition", "leader-isolated-majority-serves", []float64{15, 3.8, 3.8, 6.1, 8.1}},
	} {
		for n, in := range inputs {
			claims, err := derived(c.scenario, in)
			i := slices.IndexFunc(claims, func(claim reports.Claim) bool { return claim.ID == c.id })
			if i < 0 {
				t.Fatalf("%s has no claim %s (%v)", c.scenario, c.id, err)
			}
			if bound, _ := timeBound(t, claims[i]); bound != c.bounds[n] {
				t.Errorf("%s with %s: %s allows %g s, want %g", c.scenario, in, c.id, bound, c.bounds[n])
			}
		}
	}
}

func TestEditedFailoverBuysNoBound(t *testing.T) {
	for _, after := range []time.Duration{
		-time.Second, failover.ShortTimeout - 1, failover.MaxTimeout + 1, math.MaxInt64,
	} {
		if _, err := derived("partition", failoverAfter(after)); err == nil {
			t.Errorf("the gate derives claims from a failover after %v", after)
		}
	}
}
