// Package judge turns the evidence and the history of a run into its proof. It runs the checker of each claim, tests
// each checker that passed on corrupted copies of the history, diagnoses the failures, and derives the status.
//
// The package reads no file, and the same input always gives the same proof. Verification depends on that.
package judge

import (
	"fmt"
	"math"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Timeout bounds the time that the claims of one bundle can take. Real bundles take seconds.
const Timeout = 10 * time.Minute

// Run checks every claim of a run against its history, runs the self-tests, and diagnoses the failures. The proof
// lacks only its EvidenceDigest.
func Run(ev reports.Evidence, h *history.History) (reports.Proof, error) {
	deadline := time.Now().Add(Timeout)
	p := reports.Proof{Format: reports.ProofFormat, Evidence: ev, Claims: []reports.ClaimResult{},
		SelfTests: []reports.SelfTest{},
		Faults:    history.Faults(h), Ops: len(h.Ops), Stopped: stopReason(h, ev.Errors), JudgedBy: reports.CheckerDigest()}
	for _, c := range ev.Claims {
		if time.Now().After(deadline) {
			return reports.Proof{}, reports.ErrTooSlow
		}
		r := Claim(c, ev, h)
		p.Claims = append(p.Claims, r)
		if r.Satisfied && !c.NegativeControl() {
			p.SelfTests = append(p.SelfTests, selfTest(c, h, ev.Seed)...)
		}
	}
	addAdvice(&p, h)
	p.TraceCauses(h)
	p.Status, p.Why = Conclude(p)
	if p.Status == reports.StatusPass && ev.EachObject {
		p.SelfTests = append(p.SelfTests, testObjects(p, h)...)
		p.Status, p.Why = Conclude(p)
	}
	p.Why += p.Caveat()
	return p, nil
}

// Claim checks one claim of a run.
func Claim(c reports.Claim, ev reports.Evidence, h *history.History) reports.ClaimResult {
	r := reports.ClaimResult{Claim: c}
	if ev.NotRun != "" {
		r.Result = check.Result{Code: reports.CodeNotJudged, Reason: "The scenario did not run: " + ev.NotRun}
		return r
	}
	r.Result = finite(runChecker(c.Spec, h))
	switch c.Expect {
	case check.Pass:
		r.Satisfied = r.Result.Verdict == check.Pass
	case check.Fail: // a failure for another reason shows nothing
		r.Satisfied = r.Result.Verdict == check.Fail && c.ExpectCode != "" && r.Result.Code == c.ExpectCode
	}
	return r
}

// runChecker makes a checker that crashes or does not exist Inconclusive. The other claims go on.
func runChecker(s check.Spec, h *history.History) (r check.Result) {
	defer func() {
		if x := recover(); x != nil {
			r = check.Result{Code: reports.CodeCrashed, Reason: fmt.Sprintf("The checker %s crashed: %v", s.Checker, x)}
		}
	}()
	r, err := s.Run(h)
	if err != nil {
		return check.Result{Code: reports.CodeRejected, Reason: err.Error()}
	}
	return r
}

// finite drops figures that JSON cannot hold. A result with one does not pass.
func finite(r check.Result) check.Result {
	if r.Verdict > check.Fail {
		return check.Result{Code: reports.CodeRejected, Reason: fmt.Sprintf("The checker gave the unknown verdict %d.",
			r.Verdict)}
	}
	kept := r.Figures[:0:0]
	for _, f := range r.Figures {
		if math.IsNaN(f.Value) || math.IsInf(f.Value, 0) {
			r.Reason += fmt.Sprintf(" (Figure %s was %v.)", f.Name, f.Value)
			if r.Verdict == check.Pass {
				r.Verdict, r.Code = check.Inconclusive, reports.CodeNotFinite
			}
			continue
		}
		kept = append(kept, f)
	}
	r.Figures = kept
	return r
}

// selfTest gives corrupted copies of the history to the checker of a claim that passed. A checker
// that still passes has not shown that it can detect anything.
func selfTest(c reports.Claim, h *history.History, seed uint64) (ts []reports.SelfTest) {
	defer func() {
		if x := recover(); x != nil {
			ts = []reports.SelfTest{{Corruption: "all", Claim: c.ID, Code: reports.CodeCrashed,
				Note: fmt.Sprintf("The self-test crashed: %v", x)}}
		}
	}()
	for _, t := range check.RunSelfTests(c.Spec, h, seed) {
		ts = append(ts, reports.SelfTest{
			Corruption: t.Corruption.Name, Claim: c.ID, Want: t.Corruption.Code, Got: t.Result.Verdict,
			Code:     t.Result.Code,
			Detected: t.Detected, Skipped: !t.Applied, Note: t.Note,
		})
	}
	return ts
}
