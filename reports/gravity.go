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
	// HarmNone means that the claim is satisfied, or is no promise.
	HarmNone
)

// Harm ranks the result. The lower the value, the more severe it is.
func (r ClaimResult) Harm() check.Harm {
	switch {
	case r.Satisfied || r.Claim.Information:
		return HarmNone
	case r.Result.Verdict != check.Fail || r.Claim.NegativeControl():
		return harmUnknown
	}
	return cmp.Or(r.Claim.Spec.Harm(r.Result), check.HarmWrong) // another release may have more codes
}

// GravestFirst returns the claims in the order of their diagnoses. Those without one follow by harm, then those
// about the application, and otherwise in the scenario's order.
func (p Proof) GravestFirst() []ClaimResult {
	return slices.SortedStableFunc(slices.Values(p.Claims), func(a, b ClaimResult) int {
		return cmp.Or(cmp.Compare(p.diagnosisIndex(a), p.diagnosisIndex(b)), cmp.Compare(a.Harm(), b.Harm()),
			AppFirst(a, b))
	})
}

// AppFirst orders the claims about the application before all others.
func AppFirst(a, b ClaimResult) int {
	switch {
	case a.Claim.AboutApp() == b.Claim.AboutApp():
		return 0
	case a.Claim.AboutApp():
		return -1
	}
	return 1
}

// Failed returns the claims that failed. The first is the earliest one that explains the gravest harm. Each is
// followed by its consequences.
func (p Proof) Failed() []ClaimResult {
	return slices.DeleteFunc(p.GravestFirst(), func(r ClaimResult) bool {
		return r.Satisfied || r.Claim.Information || r.Result.Verdict != check.Fail
	})
}

// WorstHarm returns the harm of the gravest claim.
func (p Proof) WorstHarm() check.Harm {
	worst := HarmNone
	for _, r := range p.Claims {
		worst = min(worst, r.Harm())
	}
	return worst
}

// Gravest returns the failed proof with which a report leads. It returns false if no claim has failed.
func Gravest(proofs []Proof) (Proof, bool) {
	for _, p := range NotPassed(proofs) {
		if p.Status == StatusFail && len(p.Failed()) > 0 {
			return p, true
		}
	}
	return Proof{}, false
}

// WorseProof orders proofs as a reader looks for problems: by status, then by harm.
func WorseProof(a, b Proof) int {
	return cmp.Or(cmp.Compare(urgency(a.Status), urgency(b.Status)), cmp.Compare(a.WorstHarm(), b.WorstHarm()))
}

func urgency(s Status) int {
	return slices.Index([]Status{StatusFail, StatusInconclusive, StatusNotRun, StatusPass}, s)
}

// Doubtful reports whether the scenario ran and did not pass.
func (p Proof) Doubtful() bool { return p.Status != StatusPass && p.Status != StatusNotRun }

// NotPassed returns the proofs that failed or are inconclusive, most severe first.
func NotPassed(proofs []Proof) []Proof {
	sorted := slices.SortedStableFunc(slices.Values(proofs), WorseProof)
	return slices.DeleteFunc(sorted, func(p Proof) bool { return !p.Doubtful() })
}

// WorstStatus returns the status of a whole run. A failure outranks everything else, and a run without proofs is
// inconclusive.
func WorstStatus(proofs []Proof) Status {
	worst := StatusPass
	if len(proofs) == 0 {
		worst = StatusInconclusive
	}
	for _, p := range proofs {
		switch {
		case p.Status == StatusFail:
			return StatusFail
		case p.Status != StatusPass:
			worst = StatusInconclusive
		}
	}
	return worst
}
