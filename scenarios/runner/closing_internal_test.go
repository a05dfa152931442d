package runner

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestAFailedRunEndsWithItsLossAndACommand(t *testing.T) {
	for fix, next := range map[string]string{
		"":                        "chaos shrink 'my file.yaml' --sut membershipd --seed 7 --backend simulation",
		"Give it three replicas.": "chaos run again",
	} {
		var out strings.Builder
		s := &session{out: &out, opts: &Options{Seed: 7, file: fileArguments{"my file.yaml", "membershipd"}}}
		lost := check.Result{Verdict: check.Fail, Code: check.CodeAckedMissing, Reason: "3 messages are missing from S.",
			Fix: fix, Suspects: []string{"wipe[n2]"}}
		s.printFinalSummary([]reports.Proof{{Status: reports.StatusFail,
			Evidence: reports.Evidence{Command: "chaos run again", Env: reports.Environment{Backend: "simulation"}},
			Faults:   []history.FaultRun{{Name: "pause[n1]"}, {Name: "wipe[n2]"}},
			Claims:   []reports.ClaimResult{{Claim: reports.Claim{Expect: check.Pass}, Result: lost}}}})
		for _, want := range []string{lost.Reason, "Fault     wipe[n2]", fix, "Next      " + next + "\n"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%q is not in:%s", want, &out)
			}
		}
	}
}

func TestAFailedRunEndsWithItsGravestScenario(t *testing.T) {
	var proofs []reports.Proof
	for _, code := range []string{check.CodeGapTooLong, check.CodeAckedMissing, check.CodeUnavailable} {
		result := check.Result{Verdict: check.Fail, Code: code, Reason: code}
		proofs = append(proofs, reports.Proof{Status: reports.StatusFail,
			Claims: []reports.ClaimResult{{Claim: reports.Claim{Expect: check.Pass}, Result: result}}})
	}
	var out strings.Builder
	(&session{out: &out, opts: &Options{}}).printFinalSummary(proofs)
	if !strings.Contains(out.String(), check.CodeAckedMissing) {
		t.Errorf("the loss is not in:%s", &out)
	}
}

func TestAFailedRunEndsWithTheCauseAndItsConsequences(t *testing.T) {
	p := reports.Proof{Status: reports.StatusFail, Diagnoses: []reports.Diagnosis{
		{Claim: "exit", Observed: "It ended.", Output: []string{"timeout"}},
		{Claim: "loss", Observed: "An order is lost.", Follows: "exit"}, {Claim: "unrelated"}}}
	for _, id := range []string{"unrelated", "loss", "exit"} {
		p.Claims = append(p.Claims, reports.ClaimResult{Claim: reports.Claim{ID: id, Expect: check.Pass},
			Result: check.Result{Verdict: check.Fail}})
	}
	var out strings.Builder
	(&session{out: &out, opts: &Options{}}).printFinalSummary([]reports.Proof{p})
	const want = "In short, failed exit: What It ended. Output timeout Led to loss: An order is lost."
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
