package nightly

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/render"
)

// This file compares how much each fault disrupts clients on a build and on its reference build.
//
// The measurements are noisy, so a build is only "clearly worse" if its figure exceeds twice the reference
// figure plus a margin. The factor allows for elections, which take nats-server 4 to 9 s, and the margin allows
// for random variation in small figures. For example, with 10 failed calls on the reference build and a margin
// of 20, up to 40 failed calls pass. The plan can raise one such limit with an [AcceptedRegression].
//
// The figures come from proofs, the results of scenario runs. A Column is one build of the nightly plan, and its Beside
// field names the reference build. Its Trades field lists the accepted regressions.

// A cost is a figure (a named measurement) of [check.Disruption], with its column title and its margin.
type cost struct {
	figure, title string
	margin        float64
}

// applicationCosts are measured on the main test clients. Each comment gives the reason for the margin.
var applicationCosts = []cost{
	{"failed_calls", "failed calls", 20},       // calls in flight when a node goes down
	{"disconnects", "disconnects", 20},         // after a restart, one node may have many clients or none
	{"longest_wait_s", "longest wait (s)", 20}, // a watcher's consumer may happen to be on the faulted node
}

// bystanderCosts are measured on two additional kinds of client: 'once' clients never retry a publish, and
// 'pipeline' clients publish asynchronously. The margins of the counts equal half a second of publishes.
var bystanderCosts = []cost{
	{"once_failed_calls", "once: failed", 5},
	{"once_longest_wait_s", "once: wait (s)", 15}, // half the delay that missed heartbeats cause
	{"pipeline_failed_calls", "pipeline: failed", 10},
	{"pipeline_out_of_order", "pipeline: out of order", 10},
}

var allCosts = slices.Concat(applicationCosts, bystanderCosts)

// costsIn returns the costs to compare. It omits bystanderCosts if no proof has them, as in the runs of release
// 0.6.0.
func costsIn(proofs []reports.Proof) []cost {
	for _, p := range proofs {
		for _, r := range p.Claims {
			if _, ok := r.Result.Figure(bystanderCosts[0].figure); ok {
				return allCosts
			}
		}
	}
	return applicationCosts
}

// limit returns the highest acceptable value, given the reference build's value.
func (c cost) limit(reference float64) float64 { return 2*reference + c.margin }

// An AcceptedRegression lets one figure of one fault exceed the usual limit and reach UpTo.
type AcceptedRegression struct {
	Fault  string  `yaml:"fault"`  // the claim ID of the fault; applies in every scenario
	Figure string  `yaml:"figure"` // the name of a cost's figure, such as failed_calls
	UpTo   float64 `yaml:"up_to"`
	Why    string  `yaml:"why"`
}

// checkComparison validates the column's Beside and Trades.
func (c Column) checkComparison(plan []Column) error {
	if c.Beside == "" && len(c.Trades) == 0 {
		return nil
	}
	if c.Beside == c.Build || !slices.ContainsFunc(plan, func(other Column) bool { return other.Build == c.Beside }) {
		return fmt.Errorf("'beside' must name another build of the plan, not %q", c.Beside)
	}
	var figures []string
	for _, metric := range allCosts {
		figures = append(figures, metric.figure)
	}
	for _, t := range c.Trades {
		if !slices.Contains(figures, t.Figure) {
			return fmt.Errorf("unknown figure %q in 'trades': use one of %s", t.Figure, strings.Join(figures, ", "))
		}
		if t.Fault == "" || t.UpTo <= 0 || t.Why == "" {
			return fmt.Errorf("the entry for %s in 'trades' needs 'fault', 'why' and a positive 'up_to'", t.Figure)
		}
	}
	return nil
}

// Compare compares the column's proofs, own, with the reference build's proofs, and returns a table
// with one row for each fault. Each problem is a [reports.StatusError]: a failure for a figure that is clearly
// worse, or an inconclusive status for a fault that lacks figures to compare.
func (c Column) Compare(own, reference []reports.Proof) (table render.Beside, problems []error) {
	table = render.Beside{Build: c.Build, Other: c.Beside}
	costs := costsIn(slices.Concat(own, reference))
	var margins []string
	for _, metric := range costs {
		table.Figures = append(table.Figures, metric.title)
		margins = append(margins, fmt.Sprintf("%s %g", metric.title, metric.margin))
	}
	table.Rule = "WORSE marks a value above twice the reference build's value plus a " +
		"margin: " + strings.Join(margins, ", ") + "."
	if len(costs) > len(applicationCosts) {
		table.Rule += " The 'once' clients never retry a publish, and ignore a bare 409 status. The 'pipeline' clients " +
			"publish asynchronously. The other columns exclude both kinds of client."
	}
	for _, p := range own {
		for _, r := range p.Claims {
			// A proof has one Disruption claim for each fault, and the claim's ID names the fault.
			if r.Claim.Spec.Checker != (check.Disruption{}).Name() {
				continue
			}
			where := fmt.Sprintf("%s, %s on %s", p.Evidence.Scenario, r.Claim.ID, c.Build)
			row, measured := c.row(costs, p.Evidence.Scenario, r, counterpart(reference, p.Evidence, r.Claim.ID))
			if !measured {
				problems = append(problems, reports.StatusInconclusive.Errorf(
					"%s: no measurements to compare with %s at the same seed and sync policy", where, c.Beside))
				continue
			}
			table.Rows = append(table.Rows, row)
			for i, pair := range row.Pairs {
				if pair.Worse {
					problems = append(problems, reports.StatusFail.Errorf("%s: %s %g, and %g on %s", where, costs[i].title,
						pair.Own, pair.Other, c.Beside))
				}
			}
		}
	}
	return table, problems
}

// counterpart returns the claim's result from a proof with the same scenario, seed and sync policy as like, or
// an empty result if there is none.
func counterpart(proofs []reports.Proof, like reports.Evidence, claim string) check.Result {
	for _, p := range proofs {
		if ev := p.Evidence; ev.Scenario != like.Scenario || ev.Seed != like.Seed || ev.Build.Sync != like.Build.Sync {
			continue
		}
		for _, r := range p.Claims {
			if r.Claim.ID == claim {
				return r.Result
			}
		}
	}
	return check.Result{}
}

// row compares one fault's figures and applies the column's accepted regressions. measured is false if either
// build lacks a figure.
func (c Column) row(costs []cost, scenario string, own reports.ClaimResult,
	other check.Result) (_ render.BesideRow, measured bool) {
	row := render.BesideRow{Scenario: scenario, Fault: own.Claim.ID}
	for _, metric := range costs {
		ownValue, hasOwn := own.Result.Figure(metric.figure)
		referenceValue, hasOther := other.Figure(metric.figure)
		if !hasOwn || !hasOther {
			return row, false
		}
		// Round before comparing, so that the verdict agrees with the values in the table.
		pair := render.BesidePair{Own: math.Round(ownValue*10) / 10, Other: math.Round(referenceValue*10) / 10}
		pair.Worse = pair.Own > metric.limit(pair.Other)
		for _, accepted := range c.Trades {
			if accepted.Fault != row.Fault || accepted.Figure != metric.figure {
				continue
			}
			row.Trades = append(row.Trades, fmt.Sprintf("%s up to %g: %s", metric.title, accepted.UpTo, accepted.Why))
			if pair.Worse && pair.Own <= accepted.UpTo {
				pair.Worse = false
				pair.Traded = true
			}
		}
		row.Pairs = append(row.Pairs, pair)
	}
	return row, true
}
