package gate

import (
	"testing"

	"github.com/unibus/unibus/reports"
)

func TestARegressionWithAClusterKeepsTheCaveatAboutExits(t *testing.T) {
	evidence := reports.Evidence{Scenario: "own", Plan: reports.Plan{Regressions: []string{"own"}}}
	for ops, want := range map[int]bool{0: false, 100: true} {
		if got := exitCaveat(&reports.Proof{Evidence: evidence, Ops: ops}); (got != "") != want {
			t.Errorf("with %d operations the caveat is %q", ops, got)
		}
	}
}
