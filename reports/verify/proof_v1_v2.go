package verify

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/judge"
	"github.com/unibus/unibus/reports/text"
)

// This file verifies bundles that were written in an earlier format or checked under earlier rules. A bundle holds a
// run's evidence and its proof, which has a verdict for each claim about the run. The checkers that produced such a
// proof no longer exist, so it cannot be reproduced exactly. Verification instead checks the digests and reruns each
// claim. A different verdict is normally reported as unconfirmed. It is an error only if no version of the checkers
// could have produced the recorded result.

// verifyLegacyProof verifies the stored proof of a bundle from an earlier version. The result keeps the recorded
// verdicts, and lists the claims for which this version reaches a different verdict.
func verifyLegacyProof(stored reports.Proof, sealed *bundle.Sealed) (*judgement, error) {
	if err := compareWithEvidence(stored, sealed); err != nil {
		return nil, err
	}
	var (
		c             comparison // differ adds an error to c.errs if its two values are not equal
		unconfirmed   []string   // IDs of the claims for which this version reaches another verdict
		disagreements []string   // a note for each of those claims
	)
	deadline := time.Now().Add(judge.Timeout)
	for i, was := range stored.Claims {
		if time.Now().After(deadline) {
			return nil, reports.ErrTooSlow
		}
		now := judge.Claim(sealed.Evidence.Claims[i], sealed.Evidence, sealed.History)
		name := "claim " + now.Claim.ID
		c.differ(name, was.Claim, now.Claim)
		switch {
		case verdictOf(was) == verdictOf(now):
		case impossibleInAnyVersion(was, now, sealed):
			c.differ("verdict of "+name, verdictOf(was), verdictOf(now))
		default:
			unconfirmed = append(unconfirmed, now.Claim.ID)
			disagreements = append(disagreements, fmt.Sprintf("%s is recorded as %s; this version says %s: %s", now.Claim.ID,
				reports.VerdictWithCode(was.Result.Verdict, was.Result.Code),
				reports.VerdictWithCode(now.Result.Verdict, now.Result.Code), text.Sentence(now.Result.Reason)))
		}
	}
	j := &judgement{sealed: sealed, proof: stored, legacy: true, recorded: unconfirmed}
	j.explainLegacy(unconfirmed, disagreements)
	return j, errors.Join(c.errs...)
}

// compareWithEvidence checks the parts of a stored proof that do not depend on the version of the checkers.
func compareWithEvidence(stored reports.Proof, sealed *bundle.Sealed) error {
	var c comparison
	c.differ("evidence", stored.Evidence, sealed.Evidence)
	c.differ("digest of the evidence", stored.EvidenceDigest, sealed.EvidenceDigest())
	c.differ("operations", stored.Ops, len(sealed.History.Ops))
	c.differ("number of claims", len(stored.Claims), len(sealed.Evidence.Claims))
	// conclude derives the status from the recorded verdicts. The recorded status must match, except that a recorded
	// failure may now count as inconclusive.
	status, _ := judge.Conclude(stored)
	failureIsNowInconclusive := stored.Status == reports.StatusFail && status == reports.StatusInconclusive
	if !failureIsNowInconclusive {
		c.differ("status", stored.Status, status)
	}
	return errors.Join(c.errs...)
}

// impossibleInAnyVersion reports whether no change in the checkers can explain why the recorded result was differs
// from the recomputed result now.
func impossibleInAnyVersion(was, now reports.ClaimResult, sealed *bundle.Sealed) bool {
	onlySatisfiedDiffers := was.Result.Verdict == now.Result.Verdict && was.Result.Code == now.Result.Code
	wronglySatisfied := was.Satisfied && was.Result.Verdict != was.Claim.Expect
	if onlySatisfiedDiffers || wronglySatisfied {
		return true
	}
	// Every version detects a lost message, unless the claim's rules have been revised.
	hidesLoss := was.Result.Verdict == check.Pass && now.Result.Code == check.CodeAckedMissing
	return hidesLoss && !judge.RulesChangedFor(now.Claim, sealed.Evidence, sealed.History)
}

// explainLegacy adds the notes and caveats that tell the user which parts of a legacy proof were taken as recorded.
func (j *judgement) explainLegacy(unconfirmed, disagreements []string) {
	format, claims := j.proof.Format, len(j.proof.Claims)
	j.notes = append([]string{fmt.Sprintf("an earlier version wrote this bundle (%s): its digests were checked, and "+
		"%d of %s checked again with the same verdict; figures, self-tests and reports are as recorded", format,
		claims-len(unconfirmed), text.Plural(claims, "claim was", "claims were"))}, disagreements...)
	earlier := "has the earlier format " + format
	if format == reports.ProofFormat {
		earlier = "was checked by earlier rules"
	}
	j.addCaveat("this bundle " + earlier + ", and its figures and self-tests are shown as recorded")
	if len(unconfirmed) > 0 {
		j.addCaveat("the verdicts of " + strings.Join(unconfirmed, ", ") + " are the recorded ones, which this version " +
			"could not confirm")
	}
}

// addCaveat adds a remark that is shown with the verdict.
func (j *judgement) addCaveat(what string) {
	p := &j.proof
	withoutCaveats := p.Reason() // Why ends with the text of all caveats, which is rebuilt below
	p.Evidence.NotExamined = append(slices.Clip(p.Evidence.NotExamined), what)
	p.Why = withoutCaveats + p.Caveat()
}

// onlyRulesDiffer reports whether the stored and the recomputed proof disagree, and revisions of the rules explain
// every disagreement.
func onlyRulesDiffer(stored, recomputed reports.Proof, sealed *bundle.Sealed) (explained bool) {
	revised := func(c reports.Claim) bool { return judge.RulesChangedFor(c, sealed.Evidence, sealed.History) }
	for i := range min(len(stored.Claims), len(recomputed.Claims)) {
		if verdictOf(stored.Claims[i]) == verdictOf(recomputed.Claims[i]) {
			continue
		}
		if !revised(recomputed.Claims[i].Claim) {
			return false
		}
		explained = true
	}
	// The status can differ although every verdict agrees. With EachObject, a self-test plants a loss in a copy of the
	// history for each stream and consumer, and the run is inconclusive if a checker misses one. A revised rule may
	// now detect it.
	wasUnjudged := sealed.Evidence.EachObject && stored.Status == reports.StatusInconclusive &&
		recomputed.Status == reports.StatusPass
	return explained || wasUnjudged && slices.ContainsFunc(sealed.Evidence.Claims, revised)
}
