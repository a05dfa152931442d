package render

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

func TestTableMarksAPassThatCannotFailTheRun(t *testing.T) {
	for _, information := range []bool{true, false} {
		r := claimRow(reports.ClaimResult{Claim: reports.Claim{ID: "failed-publishes", Information: information},
			Satisfied: true,
			Result:    check.Result{Verdict: check.Pass}})
		if marked := slices.Contains(r.lines, "information only"); marked != information {
			t.Errorf("with Information = %v, the row says %s %q", information, r.word, r.lines)
		}
	}
}
