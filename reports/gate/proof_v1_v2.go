package gate

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/verify"
)

// This file lets the gate, which decides from test results whether a build may be deployed, evaluate bundles in the
// formats unibus-proof/1 and unibus-proof/2. A bundle is the saved evidence of one scenario's run: its history, and its
// claims with their verdicts.

// judgeLegacy checks a bundle in an earlier format. Its history may lack what the current catalogue's claims need, so
// the bundle's own claims decide. However, a forger could claim an old format to avoid the current claims. So a pass
// becomes inconclusive if the current claims find that an acked message is missing.
//
// Without a trusted signature, it also becomes inconclusive if:
//
//   - this version cannot confirm a recorded verdict,
//   - this version cannot derive the scenario's current claims, or
//   - a current claim fails, and either is about lost or wrong data, or has another checker or expected verdict than
//     the bundle's claim with the same ID.
//
// The proof's Why says what was taken on trust and what was not checked.
func (g Gate) judgeLegacy(v verify.Result) (*reports.Proof, error) {
	p := *v.Proof
	signed := len(g.Keys) > 0 // with keys, the gate accepts only bundles that one of them has signed
	ev := &p.Evidence
	ev.Scenario = g.currentName(ev.Scenario)
	ev.Family = g.currentName(ev.Family)
	ev.Plan.Scenarios = g.currentNames(ev.Plan.Scenarios)
	// p has the recorded verdicts. Check the bundle's own claims again with this version's checkers.
	rechecked, err := v.Sealed.Judge()
	if err != nil {
		return nil, err
	}
	downgrade := func(format string, args ...any) {
		if p.Status == reports.StatusPass {
			p.Status = reports.StatusInconclusive
		}
		p.Why = fmt.Sprintf(format, args...) + " The bundle says: " + p.Why
	}
	if !signed {
		p.Claims = rechecked.Claims
		p.SelfTests = rechecked.SelfTests
		if len(v.NotConfirmed) > 0 {
			downgrade("Recorded verdicts (%s) count only with a signature: give --key, or run the scenario again.",
				strings.Join(v.NotConfirmed, ", "))
		}
	}
	current, err := g.judgeByCatalogue(v.Sealed)
	switch {
	case err != nil && !signed:
		downgrade("Its claims cannot be compared with this version's (%v), so it counts only with a signature: give "+
			"--key, or run the scenario again.", err)
	case err != nil:
		p.Why += fmt.Sprintf(" Not checked: the claims of this version (%v).", err)
	default:
		p.Evidence.Family = current.Evidence.Family
	}
	var notShown []string
	for _, r := range current.Claims {
		switch {
		case r.Satisfied || r.Claim.Information: // an informational claim never counts
		case failsLegacy(r, &rechecked, signed):
			downgrade("This version's claim %s fails (%s): %s", r.Claim.ID, r.Result.Code, r.Result.Reason)
		default:
			notShown = append(notShown, fmt.Sprintf("%s (%s: %s)", r.Claim.ID, r.Result.Verdict, r.Result.Code))
		}
	}
	if len(notShown) > 0 {
		p.Why += " A bundle in an earlier format is not required to show, and does not show, this version's claims " +
			strings.Join(notShown, ", ") + "."
	}
	if !signed {
		p.Why += " No signature was checked, so nothing shows that an earlier version wrote it."
	}
	return &p, nil
}

// failsLegacy reports whether the result of a current claim counts against a bundle in an earlier format. rechecked has
// the results of the bundle's own claims.
func failsLegacy(current reports.ClaimResult, rechecked *reports.Proof, signed bool) bool {
	switch {
	case current.Result.Verdict != check.Fail || current.Claim.NegativeControl(): // a control is meant to fail
		return false
	case current.Result.Code == check.CodeAckedMissing:
		return true
	case signed:
		return false
	}
	return checksDataSafety(current.Claim.Spec) || redefines(rechecked, current.Claim)
}

// redefines reports whether p has a claim with c's ID but a different checker or expected verdict.
func redefines(p *reports.Proof, c reports.Claim) bool {
	i := claimIndex(p, c.ID)
	if i < 0 {
		return false
	}
	recorded := p.Claims[i].Claim
	return recorded.Spec.Checker != c.Spec.Checker || recorded.Expect != c.Expect
}

// checksDataSafety reports whether a checker looks for lost or wrong data, which no version has allowed.
func checksDataSafety(s check.Spec) bool {
	return slices.Contains([]string{"stream-accounting", "kv-durable", "kv-linearizable", "replica-agreement"},
		s.Checker)
}

// judgeByCatalogue checks an old bundle against the current catalogue's claims. The bundle does not record its
// scenario's inputs, so the defaults are assumed.
func (g Gate) judgeByCatalogue(s *bundle.Sealed) (p reports.Proof, err error) {
	defer func() {
		if x := recover(); x != nil { // a scenario may rely on events that only its current steps record
			p = reports.Proof{}
			err = fmt.Errorf("the history lacks the data needed to derive the claims: %v", x)
		}
	}()
	ev := s.Evidence
	ev.Scenario = g.currentName(ev.Scenario)
	ev.Inputs = json.RawMessage("{}")
	want, err := g.Catalogue(ev, s.History)
	if err != nil {
		return p, err
	}
	p, err = s.JudgeBy(want.Claims)
	p.Evidence.Family = want.Family
	return p, err
}

// exitsClaim is the ID of the claim that no server exited unexpectedly. Only runs that record exits have it.
const exitsClaim = "no-unplanned-exit"

// exitCaveat returns a caveat if p does not say whether a server exited, as in proofs from earlier versions. Otherwise
// it returns "". A regression scenario without operations is a Go test, and has no server to watch.
func exitCaveat(p *reports.Proof) string {
	mentionsExits := claimIndex(p, exitsClaim) >= 0 || strings.Contains(p.Why, "panicked or exited")
	goTest := p.Ops == 0 && slices.Contains(p.Evidence.Plan.Regressions, p.Evidence.Scenario)
	if p.Evidence.NotRun != "" || mentionsExits || goTest {
		return ""
	}
	return " Not checked: whether a server panicked or exited by itself; the run has no claim " + exitsClaim + "."
}
