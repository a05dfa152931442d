package main

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/gate"
)

func TestTheGateEndsWithWhatDecides(t *testing.T) {
	var out strings.Builder
	err := printDecision(&out, gate.Decision{
		Findings: []gate.Finding{
			{What: "b", Outcome: gate.Failed, Reason: "lost"}, {What: "a", Outcome: gate.Passed, Reason: "held"}},
		Costs: []check.CostRow{
			{Work: "idle", Figure: "syncs", Before: 12, Now: 11, Limit: 20},
			{Work: "put", Figure: "syncs", Before: 3, Now: 6, Limit: 4},
			{Work: "put", Figure: "latency_us", Before: 200, Now: 90, Limit: 400},
			{Work: "leak", Figure: "goroutines", Now: 0.2, Limit: 0.25},
		}}, gate.Policy{})
	const want = `pass          a: held
cost          put syncs: 6 (was 3, limit 4)
cost          put latency_us: 90 (was 200, limit 400)
cost          2 of 4 measurements changed; the report of the 'cost' scenario lists them all
fail          b: lost`
	if !strings.HasPrefix(out.String(), want) || err != nil {
		t.Error(&out, err)
	}
}
