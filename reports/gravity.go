package reports

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// gravity orders claims: first the failures by their harm, then these two. Reports lead with the lowest.
type gravity = check.Harm

const (
	gravityOpen    = check.HarmFault + 1 + iota // the claim could not be judged, or a negative control did not fail
	gravityNothing                              // the claim is satisfied, or is no promise
)

func gravityOf(r ClaimResult) gravity {
	switch {
	case r.Satisfied || r.Claim.Information:
		return gravityNothing
	case r.Result.Verdict != check.Fail || r.Claim.NegativeControl():
		return gravityOpen
	}
	return cmp.Or(r.Claim.Spec.Harm(r.Result), check.HarmWrong) // another release may have more codes
}

// gravestFirst returns the claims in the order of their diagnoses. Those without one follow by gravity, then those
// about the application, and otherwise in the scenario's order.
func (p Proof) gravestFirst() []ClaimResult {
	return slices.SortedStableFunc(slices.Values(p.Claims), func(a, b ClaimResult) int {
		return cmp.Or(cmp.Compare(p.diagnosisIndex(a), p.diagnosisIndex(b)), cmp.Compare(gravityOf(a), gravityOf(b)),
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

// gravity is that of the gravest claim.
func (p Proof) gravity() gravity {
	g := gravityNothing
	for _, r := range p.Claims {
		g = min(g, gravityOf(r))
	}
	return g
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

// worseProof orders proofs as a reader looks for problems: by status, then by gravity.
func worseProof(a, b Proof) int {
	return cmp.Or(cmp.Compare(urgency(a.Status), urgency(b.Status)), cmp.Compare(a.gravity(), b.gravity()))
}

func urgency(s Status) int {
	return slices.Index([]Status{StatusFail, StatusInconclusive, StatusNotRun, StatusPass}, s)
}
