package gate_test

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/history"
)

func TestPolicyAcceptsAKnownCost(t *testing.T) {
	cost := check.Cost{Work: "put", Limits: []check.CostLimit{{Figure: "syncs", Ratio: 1.5}}}
	cs := []reports.Claim{{ID: "put", Text: "It costs no more.", Spec: check.Of(cost), Expect: check.Pass}}
	b, err := bundle.Create(filepath.Join(t.TempDir(), "cost"))
	must(t, err)
	b.Recorder().Event(cost.Event("syncs", 2, 4))
	sealed, err := b.Seal(reports.Evidence{Plan: plan("cost"), Scenario: "cost", Started: started, Claims: cs,
		Build: reports.Build{Digest: digest}})
	must(t, err)
	_, err = sealed.Finish()
	must(t, err)
	known := func(reports.Evidence, *history.History) (gate.Expected, error) { return gate.Expected{Claims: cs}, nil }
	for entry, want := range map[string]struct {
		outcome gate.Outcome
		limit   float64
	}{
		"": {gate.Failed, 3},
		"{work: put, figure: syncs, ratio: 2, why: x}":    {gate.Passed, 4},
		"{work: put, figure: syncs, margin: 1, why: x}":   {gate.Passed, 4},
		"{work: put, figure: syncs, ratio: 1.75, why: x}": {gate.Failed, 3.5},
		"{work: get, figure: syncs, ratio: 2, why: x}":    {gate.Failed, 3},
		"{work: put, figure: bytes, ratio: 2, why: x}":    {gate.Failed, 3},
	} {
		policy := parse(t, "require: [cost]\naccept_costs: ["+entry+"]")
		d := gate.Gate{Policy: policy, Catalogue: known, Now: now}.Decide([]string{b.Dir()})
		table := []check.CostRow{{Work: "put", Figure: "syncs", Before: 2, Now: 4, Limit: want.limit}}
		if d.Outcome != want.outcome || !slices.Equal(d.Costs, table) {
			t.Errorf("%q: %+v", entry, d)
		}
	}
}

func TestAcceptedCostNeedsABoundAndAReason(t *testing.T) {
	for _, rest := range []string{"ratio: 2", "why: x", "why: x, ratio: .inf", "why: x, ratio: .nan",
		"why: x, margin: -1"} {
		_, err := gate.Parse([]byte(policyHead + "require: [a]\naccept_costs: [{work: a, figure: b, " + rest + "}]"))
		if !errors.Is(err, gate.ErrPolicy) {
			t.Errorf("%s: %v", rest, err)
		}
	}
}
