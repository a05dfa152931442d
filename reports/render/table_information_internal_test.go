package render

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

func TestAClaimThatCannotFailTheRunIsNotShownAsAPass(t *testing.T) {
	for _, information := range []bool{true, false} {
		result := reports.ClaimResult{Claim: reports.Claim{ID: "failed-publishes", Information: information},
			Satisfied: true, Result: check.Result{Verdict: check.Pass}}
		if c := junitClaim(reports.Proof{}, result); (c.Skipped != nil) != information {
			t.Errorf("with Information = %v, the JUnit test case is %+v", information, c)
		}
		r := claimRow(result)
		marked, passed := slices.Contains(r.lines, "information only"), r.word == "PASS"
		if marked != information || passed == information {
			t.Errorf("with Information = %v, the row says %s %q", information, r.word, r.lines)
		}
	}
}
