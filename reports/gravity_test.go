package reports_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

func TestFailuresAreOrderedByTheirHarm(t *testing.T) {
	t.Parallel()
	want := []string{"panicked", "stream-lost", "content-changed", "stale-read", "stream-stalled", "late", "not-healed"}
	var p reports.Proof
	for _, code := range slices.Backward(want) {
		p.Claims = append(p.Claims, reports.ClaimResult{Claim: reports.Claim{ID: code, Expect: check.Pass},
			Result: check.Result{Verdict: check.Fail, Code: code}})
	}
	var got []string
	for _, r := range p.Failed() {
		got = append(got, r.Claim.ID)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
}
