package reports

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// gravity orders the claims that are not satisfied. Reports lead with the lowest.
type gravity int

const (
	gravityCrash   gravity = iota // a server broke; the other failures may follow from that
	gravityLoss                   // data is gone
	gravityWrong                  // a wrong answer, or any failure that has no other gravity
	gravityOutage                 // the cluster did not serve, or did not recover
	gravitySlow                   // it did, but late
	gravityFault                  // a fault did not act as planned
	gravityOpen                   // the claim could not be judged, or a negative control did not fail
	gravityNothing                // the claim is satisfied, or is no promise
)

func gravityOf(r ClaimResult) gravity {
	switch {
	case r.Satisfied || r.Claim.Information:
		return gravityNothing
	case r.Result.Verdict != check.Fail || r.Claim.NegativeControl():
		return gravityOpen
	}
	switch r.Result.Code {
	case check.CodePanicked, check.CodeExited, check.CodeAssertion, check.CodeDataRace:
		return gravityCrash
	case check.CodeAckedMissing, check.CodeUnackedMissing, check.CodeHistoryLost, check.CodeStreamGone,
		check.CodeStreamReset, check.CodeStartLost, check.CodeSequenceGap, check.CodeExpiredEarly,
		check.CodeNotDelivered, check.CodeConsumerGone:
		return gravityLoss
	case check.CodeUnavailable, check.CodeNotConverged, check.CodeUnderRepl, check.CodeNeverReady, check.CodeStranded,
		check.CodeBehind, check.CodeSilent, check.CodeOpsFailed, check.CodeDisconnected, check.CodeDeafSubject:
		return gravityOutage
	case check.CodeGapTooLong, check.CodeLate, check.CodeTooSlow, check.CodeExpiredLate:
		return gravitySlow
	case check.CodeNotInForce, check.CodeNotHealed, check.CodeOthersAffected, check.CodeWasThere:
		return gravityFault
	}
	if r.Result.Code == check.CodeSkipped && r.Claim.Spec.Checker == (check.CatchUp{}).Name() {
		return gravityLoss
	}
	if h := r.Claim.Spec.Headline(r.Result); h.Lost > 0 { // under a code of the checker's own
		return gravityLoss
	}
	return gravityWrong
}

// gravestFirst returns the claims by gravity, then those about the application, and otherwise in the
// scenario's order.
func (p Proof) gravestFirst() []ClaimResult {
	return slices.SortedStableFunc(slices.Values(p.Claims), func(a, b ClaimResult) int {
		return cmp.Or(cmp.Compare(gravityOf(a), gravityOf(b)), appFirst(a, b))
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

// Failed returns the claims that failed, the gravest first.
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
