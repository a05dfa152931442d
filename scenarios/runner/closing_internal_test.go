package runner

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/render"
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
		_ = render.PrintHeadline(&out, []reports.Proof{{Status: reports.StatusFail,
			Evidence: reports.Evidence{Command: "chaos run again", Env: reports.Environment{Backend: "simulation"}},
			Faults:   []history.FaultRun{{Name: "pause[n1]"}, {Name: "wipe[n2]"}},
			Claims:   []reports.ClaimResult{{Claim: reports.Claim{Expect: check.Pass}, Result: lost}}}}, s.nextCommand)
		for _, want := range []string{lost.Reason, "Fault     wipe[n2]", fix, "Next      " + next + "\n"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%q is not in:%s", want, &out)
			}
		}
	}
}
