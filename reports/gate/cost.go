package gate

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

// This file lets the deploy gate's policy accept known performance regressions. A cost claim limits a metric to Ratio
// times its value in the reference build, plus Margin.

// An AcceptedCost is a policy entry that accepts a performance regression. It raises the ratio or the margin of the
// [check.CostLimit] for one workload (Work) and metric (Figure). It never lowers a limit.
type AcceptedCost struct {
	Work   string  `yaml:"work"`
	Figure string  `yaml:"figure"`
	Ratio  float64 `yaml:"ratio"`
	Margin float64 `yaml:"margin"`
	Why    string  `yaml:"why"`
}

// checkAcceptedCosts validates the policy's accept_costs entries.
func checkAcceptedCosts(all []AcceptedCost) error {
	const maxValue = 1e12
	inRange := func(v float64) bool { return v >= 0 && v <= maxValue } // also rejects NaN and infinity
	for i, a := range all {
		switch {
		case a.Work == "" || a.Figure == "" || a.Why == "":
			return fmt.Errorf("accept_costs entry %d must have work, figure and why", i+1)
		case !inRange(a.Ratio) || !inRange(a.Margin) || a.Ratio+a.Margin == 0:
			return fmt.Errorf("accept_costs entry %d (%s %s) needs a ratio or a margin above 0, up to %g", i+1, a.Work,
				a.Figure, maxValue)
		}
	}
	return nil
}

// costOf returns the parameters of c if c is a cost claim.
func costOf(c reports.Claim) (cost check.Cost, ok bool) {
	if c.Spec.Checker != cost.Name() {
		return cost, false
	}
	err := json.Unmarshal(c.Spec.Params, &cost)
	return cost, err == nil
}

// withAcceptedCosts returns a copy of claims with the cost limits raised as the policy allows.
func (p Policy) withAcceptedCosts(claims []reports.Claim) []reports.Claim {
	claims = slices.Clone(claims)
	for _, a := range p.AcceptCosts {
		for i := range claims {
			cost, _ := costOf(claims[i]) // any other claim has no limits, so k is -1
			k := slices.IndexFunc(cost.Limits, func(l check.CostLimit) bool { return l.Figure == a.Figure })
			if cost.Work == a.Work && k >= 0 {
				l := &cost.Limits[k]
				l.Ratio, l.Margin = max(l.Ratio, a.Ratio), max(l.Margin, a.Margin)
				claims[i].Spec = check.Of(cost)
			}
		}
	}
	return claims
}

// checkCosts fills in d.Costs, and adds a finding for each accepted cost that is met or unused. An exceeded limit needs
// no finding here, because its scenario fails.
func (d *Decision) checkCosts(policy Policy, proofs map[string]*reports.Proof) {
	for _, name := range slices.Sorted(maps.Keys(proofs)) {
		for _, c := range proofs[name].Claims {
			if cost, ok := costOf(c.Claim); ok {
				d.Costs = append(d.Costs, cost.Rows(c.Result)...)
			}
		}
	}
	for _, a := range policy.AcceptCosts {
		what := "accept_costs " + a.Work + " " + a.Figure
		i := slices.IndexFunc(d.Costs, func(r check.CostRow) bool { return r.Work == a.Work && r.Figure == a.Figure })
		switch {
		case i < 0:
			d.add(what, Passed, "The run has no such measurement, so this entry has no effect.")
		case d.Costs[i].Now <= d.Costs[i].Limit:
			d.add(what, Passed, "%.2f, at most %.2f: %s", d.Costs[i].Now, d.Costs[i].Limit, a.Why)
		}
	}
}
