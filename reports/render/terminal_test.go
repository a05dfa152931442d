package render_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/render"
)

// failedProof returns a proof with one failed claim for each diagnosis.
func failedProof(scenario string, diagnoses ...reports.Diagnosis) reports.Proof {
	p := reports.Proof{Status: reports.StatusFail, Evidence: reports.Evidence{Scenario: scenario}, Diagnoses: diagnoses}
	for _, d := range diagnoses {
		p.Claims = append(p.Claims, reports.ClaimResult{Claim: reports.Claim{ID: d.Claim, Expect: check.Pass},
			Result: check.Result{Verdict: check.Fail, Code: d.Code}})
	}
	return p
}

func closingOf(proofs ...reports.Proof) (before, closing string) {
	before, closing, _ = strings.Cut(strings.Join(strings.Fields(render.Headline(proofs)), " "), "In short, ")
	return before, closing
}

func TestAFailedRunEndsWithItsGravestScenario(t *testing.T) {
	var proofs []reports.Proof
	for _, code := range []string{check.CodeGapTooLong, check.CodeAckedMissing, check.CodeUnavailable} {
		proofs = append(proofs, failedProof("of-"+code, reports.Diagnosis{Claim: "c", Code: code, Observed: code + "!"}))
	}
	before, closing := closingOf(proofs...)
	const loss = check.CodeAckedMissing + "!"
	if !strings.Contains(closing, loss) || strings.Contains(before, loss) || strings.Count(before, "!") != 2 {
		t.Errorf("want the loss only at the end, and the other failures before it: %s\n%s", before, closing)
	}
}

func TestAFailedRunEndsWithTheCauseAndItsConsequences(t *testing.T) {
	_, closing := closingOf(failedProof("app",
		reports.Diagnosis{Claim: "exit", Code: "x", Expected: "It runs.", Observed: "It ended.", Output: []string{"timeout"},
			Consequences: []string{"loss"}},
		reports.Diagnosis{Claim: "loss", Code: "y", Observed: "An order is lost.", Follows: "exit"},
		reports.Diagnosis{Claim: "unrelated"}))
	const want = "app failed exit (x): Expected It runs. Observed It ended. Output timeout " +
		"Led to loss (y): An order is lost."
	if closing != want {
		t.Errorf("got %q, want %q", closing, want)
	}
}

func TestOneFailureOfSeveralRoundsIsDescribedOnce(t *testing.T) {
	round := func(claim, who string) reports.Diagnosis {
		return reports.Diagnosis{Claim: claim, Code: check.CodeNoReason, Observed: who + " gave no reason."}
	}
	before, closing := closingOf(failedProof("s", round("r1", "2 nodes"), round("r2", "1,003 nodes"),
		round("r3", "2 nodes"), round("a", "n1"), round("b", "n2"), round("c", "load-1"), round("d", "load-2")))
	const want = "s failed r1 (no-reason): Observed 2 nodes gave no reason. Also r2, r3 failed in the same way."
	if closing != want || strings.Contains(before, "nodes gave") || strings.Count(before, "gave no reason") != 4 {
		t.Errorf("got %q after %q, want %q after the failures of n1, n2, load-1 and load-2", closing, before, want)
	}
}

func TestANegativeControlIsDiagnosedOnlyIfNothingElseFailed(t *testing.T) {
	control := reports.Diagnosis{Claim: "wrong-model", Code: check.CodeNoReason, Observed: "It differs from the model."}
	promise := reports.Diagnosis{Claim: "promise", Code: check.CodeUnavailable, Observed: "It is down."}
	for _, diagnoses := range [][]reports.Diagnosis{{control}, {control, promise}} {
		p := failedProof("s", diagnoses...)
		p.Claims[0].Claim.Expect = check.Fail
		before, closing := closingOf(p)
		if got, want := strings.Contains(before+closing, control.Claim), len(diagnoses) == 1; got != want {
			t.Errorf("of %d failures, the control is diagnosed: %t\n%s%s", len(diagnoses), got, before, closing)
		}
	}
}
