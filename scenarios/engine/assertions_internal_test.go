package engine

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Assertions about errors of files count, unless a fault causes such errors.
func TestErrorsOfFilesThatFaultsCause(t *testing.T) {
	for fault, caused := range map[string]bool{"kill": false, "latency": false, "write-error": true,
		"out-of-descriptors": true} {
		claim := (&Run{Steps: []Step{{Kind: KindInject, Fault: fault}}}).assertionsHold(nil)
		if got := strings.Contains(string(claim.Spec.Params), `"disk_faults":true`); got != caused {
			t.Errorf("%s: errors of files are expected: %t, want %t", fault, got, caused)
		}
	}
}

func TestOnlyAControlThatMustLoseMayLoseCommits(t *testing.T) {
	for _, c := range []struct {
		control, holds bool
		expects        string
		want           bool
	}{
		{true, false, check.CodeAckedMissing, true},
		{false, false, check.CodeAckedMissing, false},
		{true, false, check.CodeStillSame, false},
		{true, true, check.CodeAckedMissing, false}, // as in stored proofs
	} {
		event := history.Event{Kind: check.KindAssertion, Data: map[string]any{check.DataHolds: c.holds}}
		r := &Run{Scenario: Scenario{Mode: Mode{NegativeControl: c.control}},
			Rec: history.Recorded(&history.History{Events: []history.Event{event}})}
		params := r.assertionsHold([]reports.Claim{{ExpectCode: c.expects}}).Spec.Params
		if strings.Contains(string(params), "loses_commits") != c.want {
			t.Errorf("%+v: the claim has %s", c, params)
		}
	}
}
