package reports

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// These values extend [check.Harm] to the claims that are not failures, which sort after all failures. Reports lead
// with the lowest value.
const (
	harmUnknown = check.HarmFault + 1 + iota // the claim could not be judged, or a negative control did not fail
	harmNone                                 // the claim is satisfied, or is no promise
)

func harmOf(r ClaimResult) check.Harm {
	switch {
	case r.Satisfied || r.Claim.Information:
		return harmNone
	case r.Result.Verdict != check.Fail || r.Claim.NegativeControl():
		return harmUnknown
	}
	return cmp.Or(r.Claim.Spec.Harm(r.Result), check.HarmWrong) // another release may have more codes
}

// gravestFirst returns the claims in the order of their diagnoses. Those without one follow by harm, then those
// about the application, and otherwise in the scenario's order.
func (p Proof) gravestFirst() []ClaimResult {
	return slices.SortedStableFunc(slices.Values(p.Claims), func(a, b ClaimResult) int {
		return cmp.Or(cmp.Compare(p.diagnosisIndex(a), p.diagnosisIndex(b)), cmp.Compare(harmOf(a), harmOf(b)),
			appFirst(a, b))
	})
}

func appFirst(a, b ClaimResult) int {
	switch {
	case a.Claim.aboutApp() == b.Claim.aboutApp():
		return 0
	case a.Claim.aboutApp():
		return -1
	}
	return 1
}

// Failed returns the claims that failed. The first is the earliest one that explains the gravest harm. Each is
// followed by its consequences.
func (p Proof) Failed() []ClaimResult {
	return slices.DeleteFunc(p.gravestFirst(), func(r ClaimResult) bool {
		return r.Satisfied || r.Claim.Information || r.Result.Verdict != check.Fail
	})
}

// worstHarm returns the harm of the gravest claim.
func (p Proof) worstHarm() check.Harm {
	worst := harmNone
	for _, r := range p.Claims {
		worst = min(worst, harmOf(r))
	}
	return worst
}

// Gravest returns the failed proof with which a report leads. It returns false if no claim has failed.
func Gravest(proofs []Proof) (Proof, bool) {
	for _, p := range notPassed(proofs) {
		if p.Status == StatusFail && len(p.Failed()) > 0 {
			return p, true
		}
	}
	return Proof{}, false
}

// worseProof orders proofs as a reader looks for problems: by status, then by harm.
func worseProof(a, b Proof) int {
	return cmp.Or(cmp.Compare(urgency(a.Status), urgency(b.Status)), cmp.Compare(a.worstHarm(), b.worstHarm()))
}

func urgency(s Status) int {
	return slices.Index([]Status{StatusFail, StatusInconclusive, StatusNotRun, StatusPass}, s)
}
