package reports_test

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

func TestUnreadRunIsNotRepeated(t *testing.T) {
	lacking := func(code string) reports.ClaimResult {
		return reports.ClaimResult{Result: check.Result{Verdict: check.Inconclusive, Code: code}}
	}
	for code, want := range map[string]bool{check.CodeNoMark: true, check.CodeNoDrain: false,
		check.CodeDrainPartial: false, check.CodeOpsAfterDrain: false, check.CodeNoReplicas: false} {
		p := reports.Proof{Status: reports.StatusInconclusive, Stopped: "A step timed out.",
			Claims: []reports.ClaimResult{lacking(check.CodeStalled), lacking(code)}}
		if p.Stalled() != want {
			t.Errorf("beside %s, stalled is %t", code, !want)
		}
	}
}

func TestAnInterruptExplainsReplicasThatLag(t *testing.T) {
	differ := reports.ClaimResult{Claim: reports.Claim{Spec: check.Of(check.ReplicaAgreement{})},
		Result: check.Result{Verdict: check.Fail, Code: check.CodeReplicasDiffer}}
	p := reports.Proof{Status: reports.StatusInconclusive, Claims: []reports.ClaimResult{differ},
		Evidence: reports.Evidence{Errors: []string{"interrupted"}, Interrupted: true}}
	if p.Unfinished() {
		t.Error("a scenario runs again whose replicas differ after its last step")
	}
	p.Claims = append(p.Claims, reports.ClaimResult{Result: check.Result{Verdict: check.Inconclusive,
		Code: check.CodeNoMark}})
	if !p.Unfinished() {
		t.Error("a scenario that was interrupted during a fault cannot be resumed")
	}
}
