package reports_test

import (
	"maps"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// TestTimings: a simulated cluster that ran already has no first start.
func TestTimings(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	converged := func(name string, seconds, bootstrap float64) history.Event {
		return history.ConvergedEvent(name, history.Convergence{OK: true, Seconds: seconds, Bootstrap: bootstrap,
			Ready: nodes, Buckets: 6, Replicas: 3, Current: true, Identical: true})
	}
	for name, c := range map[string]struct {
		first history.Event
		want  map[string]float64
	}{
		"started": {converged("first start", 1.2, 0.3), map[string]float64{"first start": 1.2, "bootstrap": 0.3,
			"median recovery": 2}},
		"ran already": {converged("first start", 0.003, 0.002), map[string]float64{"median recovery": 2}},
	} {
		h := &history.History{Events: []history.Event{c.first, converged("after the kill", 2, 0.1)}}
		p := reports.Proof{Claims: []reports.ClaimResult{{Claim: reports.Claim{Spec: check.Of(check.Converged{})},
			Result: check.Judge(check.Converged{}, h)}}}
		if got := p.Timings(); !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
