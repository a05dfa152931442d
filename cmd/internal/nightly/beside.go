package nightly

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

// A cost is a figure of [check.Disruption]. A build is clearly worse than another if its figure is above twice the
// other's plus the margin. The factor covers elections, which take nats-server 4 to 9 s. The margin covers what
// chance adds to a small figure.
type cost struct {
	figure, title string
	margin        float64
}

var applicationCosts = []cost{
	{"failed_calls", "failed calls", 20},       // those in flight when a node goes
	{"disconnects", "disconnects", 20},         // after a restart, one node may have many clients or none
	{"longest_wait_s", "longest wait (s)", 20}, // a watcher whose consumer happened to be on the victim
}

// The margins of the counts are the publishes of half a second.
var bystanderCosts = []cost{
	{"once_failed_calls", "once: failed", 5},
	{"once_longest_wait_s", "once: wait (s)", 15}, // half of what missed heartbeats cost
	{"pipeline_failed_calls", "pipeline: failed", 10},
	{"pipeline_out_of_order", "pipeline: out of order", 10},
}

var allCosts = slices.Concat(applicationCosts, bystanderCosts)

// costsIn returns the columns of the table. The runs of 0.6.0 had no bystanders.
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

func (c cost) limit(other float64) float64 { return 2*other + c.margin }

// A Trade accepts that one fault costs more than on the other build.
type Trade struct {
	Fault  string  `yaml:"fault"`  // a row of the table, in each scenario
	Figure string  `yaml:"figure"` // of a cost, such as failed_calls
	UpTo   float64 `yaml:"up_to"`
	Why    string  `yaml:"why"`
}

func (c Column) checkBeside(plan []Column) error {
	if c.Beside == "" && len(c.Trades) == 0 {
		return nil
	}
	if c.Beside == c.Build || !slices.ContainsFunc(plan, func(other Column) bool { return other.Build == c.Beside }) {
		return fmt.Errorf("beside is %q, and must be another build of the plan", c.Beside)
	}
	var figures []string
	for _, k := range allCosts {
		figures = append(figures, k.figure)
	}
	for _, t := range c.Trades {
		if !slices.Contains(figures, t.Figure) {
			return fmt.Errorf("a trade has the figure %q: use one of %s", t.Figure, strings.Join(figures, ", "))
		}
		if t.Fault == "" || t.UpTo <= 0 || t.Why == "" {
			return fmt.Errorf("a trade of %s needs fault, up_to and why", t.Figure)
		}
	}
	return nil
}

// Compare puts the column's proofs beside those of the build that it names. Each problem is a
// [reports.StatusError]: a figure that is clearly worse, or a fault that cannot be compared.
func (c Column) Compare(own, others []reports.Proof) (table reports.Beside, problems []error) {
	table = reports.Beside{Build: c.Build, Other: c.Beside}
	costs := costsIn(slices.Concat(own, others))
	var margins []string
	for _, k := range costs {
		table.Figures, margins = append(table.Figures, k.title), append(margins, fmt.Sprintf("%s %g", k.title, k.margin))
	}
	table.Rule = "WORSE is above twice the other figure plus a margin: " + strings.Join(margins, ", ") + "."
	if len(costs) > len(applicationCosts) {
		table.Rule += " The clients of 'once' repeat no publish and ignore a bare 409. Those of 'pipeline' publish " +
			"asynchronously. The other columns leave both out."
	}
	for _, p := range own {
		for _, r := range p.Claims {
			if r.Claim.Spec.Checker != (check.Disruption{}).Name() {
				continue
			}
			where := fmt.Sprintf("%s, %s on %s", p.Evidence.Scenario, r.Claim.ID, c.Build)
			row, measured := c.row(costs, p.Evidence.Scenario, r, counterpart(others, p.Evidence, r.Claim.ID))
			if !measured {
				problems = append(problems, reports.StatusInconclusive.Errorf(
					"%s: no figures to compare with %s at the same seed and sync", where, c.Beside))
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

// counterpart returns the result of a claim in a run with the same plan and sync policy, or an empty one.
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

func (c Column) row(costs []cost, scenario string, own reports.ClaimResult,
	other check.Result) (_ reports.BesideRow, measured bool) {
	row := reports.BesideRow{Scenario: scenario, Fault: own.Claim.ID}
	for _, k := range costs {
		a, hasOwn := own.Result.Figure(k.figure)
		b, hasOther := other.Figure(k.figure)
		if !hasOwn || !hasOther {
			return row, false
		}
		pair := reports.BesidePair{Own: math.Round(a*10) / 10, Other: math.Round(b*10) / 10}
		pair.Worse = pair.Own > k.limit(pair.Other)
		for _, t := range c.Trades {
			if t.Fault != row.Fault || t.Figure != k.figure {
				continue
			}
			row.Trades = append(row.Trades, fmt.Sprintf("%s up to %g: %s", k.title, t.UpTo, t.Why))
			if pair.Worse && pair.Own <= t.UpTo {
				pair.Worse, pair.Traded = false, true
			}
		}
		row.Pairs = append(row.Pairs, pair)
	}
	return row, true
}
