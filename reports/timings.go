package reports

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/stats"
)

// The times of a first start. A simulated cluster may run already: then they are not measured.
const (
	firstStart = "first start"
	bootstrap  = "bootstrap" // until the control plane has its buckets
)

// timedFigures are the figures that a slower build makes longer.
var timedFigures = []struct {
	checker      check.Checker
	figure, what string
}{
	{check.Availability{}, "longest_gap_s", "longest write gap"},
	{check.ClientGaps{}, "longest_gap_s", "longest client gap"},
	{check.Converged{}, "first_s", firstStart},
	{check.Converged{}, "bootstrap_s", bootstrap},
	{check.Converged{}, "again_s", "median recovery"},
	{check.HealthTruth{}, "longest_outage_s", "longest outage"},
}

// Timings returns how long things took in a run, in seconds. Of several claims about the same thing
// the longest time counts.
func (p Proof) Timings() map[string]float64 {
	found := map[string]float64{}
	for _, r := range p.Claims {
		for _, t := range timedFigures {
			if t.checker.Name() != r.Claim.Spec.Checker || r.Claim.NegativeControl() {
				continue
			}
			seconds, ok := r.Result.Figure(t.figure)
			start := t.what == firstStart || t.what == bootstrap
			never := t.figure == "again_s" && seconds == 0 // it did not converge, or only once
			if ok && !never && (!start || seconds > stats.ShortestTimed) {
				found[t.what] = max(found[t.what], seconds)
			}
		}
	}
	return found
}
