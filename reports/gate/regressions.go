package gate

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
)

// regressions demands the scenarios of fixed bugs. The runs of releases that had none list none.
func (d *Decision) regressions(policy Policy, plan reports.Plan, proofs map[string]*reports.Proof) {
	if !policy.RequireRegressions || len(plan.Regressions) == 0 {
		return
	}
	const what = "require regressions"
	var lacking, gaps []string
	for _, name := range plan.Regressions {
		if p := proofs[name]; p == nil || p.Status != reports.StatusPass {
			lacking = append(lacking, name)
		} else {
			gaps = append(gaps, p.Evidence.NotExamined...)
		}
	}
	slices.Sort(gaps)
	switch {
	case len(lacking) > 0:
		d.add(what, Inconclusive, "These have not passed in this run: %s.", strings.Join(lacking, ", "))
	case len(gaps) > 0:
		d.add(what, Passed, "Not examined: %s", strings.Join(slices.Compact(gaps), " "))
	}
}
