package reports

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
)

func TestAnInterruptExplainsReplicasThatLag(t *testing.T) {
	differ := ClaimResult{Claim: Claim{Spec: check.Of(check.ReplicaAgreement{})},
		Result: check.Result{Verdict: check.Fail, Code: check.CodeReplicasDiffer}}
	p := Proof{Status: StatusInconclusive, Claims: []ClaimResult{differ},
		Evidence: Evidence{Errors: []string{"interrupted"}, Interrupted: true}}
	if p.unfinished() {
		t.Error("a scenario runs again whose replicas differ after its last step")
	}
	p.Claims = append(p.Claims, ClaimResult{Result: check.Result{Verdict: check.Inconclusive, Code: check.CodeNoMark}})
	if !p.unfinished() {
		t.Error("a scenario that was interrupted during a fault cannot be resumed")
	}
}
