package scenarios_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/engine/enginetest"
	"github.com/unibus/unibus/scenarios/internal/verb"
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
				t.Errorf("%s: the window of %s may end before its %g s; add hold.Evidence(%q)", s.Name, c.ID, bound, w.To)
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

// The gate derives bounds that no election timeout keeps, but only for builds with fast failover.
func TestFastFailoverHasTighterBounds(t *testing.T) {
	const electionTimeout = 4 // seconds, at least
	for scenario, id := range map[string]string{
		"node-kill": "write-gap", "dataplane-kill": "kill-leader-served", "dataplane-pause": "pause-leader-served",
		"partition": "leader-isolated-majority-serves",
	} {
		for inputs, tight := range map[string]bool{`{}`: false, `{"fast_failover":true}`: true} {
			want, err := scenarios.Expected(reports.Evidence{Scenario: scenario, Inputs: json.RawMessage(inputs),
				Build: reports.Build{Kind: string(cluster.Membershipd)}}, &history.History{})
			i := slices.IndexFunc(want.Claims, func(c reports.Claim) bool { return c.ID == id })
			if i < 0 {
				t.Fatalf("%s has no claim %s (%v)", scenario, id, err)
			}
			if bound, _ := timeBound(t, want.Claims[i]); bound == 0 || bound < electionTimeout != tight {
				t.Errorf("%s with %s: %s allows %g s", scenario, inputs, id, bound)
			}
		}
	}
}
