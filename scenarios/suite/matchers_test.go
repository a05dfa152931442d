package suite_test

import (
	"fmt"
	"path"
	"strings"
	"testing"

	. "github.com/onsi/gomega"
	"github.com/onsi/gomega/types"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

// Pass matches a proof whose claims all hold, and whose checkers passed their self-tests.
func Pass() types.GomegaMatcher {
	return objecting(func(p *reports.Proof) []string {
		if p.Status == reports.StatusPass {
			return nil
		}
		return []string{p.Status.Word() + ": " + p.Why}
	})
}

// Prove matches a proof in which the claims with these IDs hold. An ID may have a *, and must match a claim.
func Prove(ids ...string) types.GomegaMatcher { return verdicts(check.Pass, ids) }

// Refute is [Prove] for negative controls: the claims fail, for the reason that the scenario expects.
func Refute(ids ...string) types.GomegaMatcher { return verdicts(check.Fail, ids) }

func verdicts(want check.Verdict, ids []string) objecting {
	return func(p *reports.Proof) (objections []string) {
		for _, id := range ids {
			found := false
			for _, c := range p.Claims {
				matches, _ := path.Match(id, c.Claim.ID) // a bad pattern matches nothing
				found = found || matches
				if matches && (!c.Satisfied || c.Result.Verdict != want) {
					objections = append(objections, fmt.Sprintf("%s: %s\n  %v: %s", c.Claim.ID, c.Claim.Text, c.Result.Verdict,
						c.Result.Reason))
				}
			}
			if !found {
				objections = append(objections, "the proof has no claim "+id)
			}
		}
		return objections
	}
}

// objecting matches a proof to which it has no objection. It reads verdicts; the checkers have judged.
type objecting func(*reports.Proof) []string

func (o objecting) Match(actual any) (bool, error) {
	p, ok := actual.(*reports.Proof)
	if !ok {
		return false, fmt.Errorf("got a %T, want a *reports.Proof", actual)
	}
	return len(o(p)) == 0, nil
}

func (o objecting) FailureMessage(actual any) string {
	p := actual.(*reports.Proof)
	return strings.Join(o(p), "\n") + "\nrun again: " + p.Evidence.Command
}

func (objecting) NegatedFailureMessage(any) string { return "the proof shows it" }

func TestMatchers(t *testing.T) {
	claim := func(id string, v check.Verdict, satisfied bool) reports.ClaimResult {
		return reports.ClaimResult{Claim: reports.Claim{ID: id}, Result: check.Result{Verdict: v}, Satisfied: satisfied}
	}
	proof := &reports.Proof{Status: reports.StatusFail, Claims: []reports.ClaimResult{
		claim("ack-1", check.Pass, true), claim("ack-2", check.Fail, false), claim("control", check.Fail, true),
		claim("open", check.Inconclusive, false)}}
	g := NewWithT(t)
	g.Expect(proof).To(And(Prove("*-1"), Refute("control")))
	for _, wrong := range []types.GomegaMatcher{Pass(), Prove("ack-*"), Prove("ack-1", "absent"), Prove("open"),
		Prove("control"), Refute("ack-1"), Refute("ack-2")} {
		g.Expect(proof).NotTo(wrong)
	}
}
