package reports

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
)

// This file verifies bundles that were written in an earlier format or checked under earlier rules. A bundle holds a
// run's evidence and its proof, which has a verdict for each claim about the run. The checkers that produced such a
// proof no longer exist, so it cannot be reproduced exactly. Verification instead checks the digests and reruns each
// claim. A different verdict is normally reported as unconfirmed. It is an error only if no version of the checkers
// could have produced the recorded result.

// legacyFormats maps each earlier format of evidence.json to the matching format of proof.json.
var legacyFormats = map[string]string{"unibus-evidence/1": "unibus-proof/1", "unibus-evidence/2": "unibus-proof/2"}

// Formats of the first release. Its files have only the old names of the fields that were later renamed.
const (
	firstEvidenceFormat = "unibus-evidence/1"
	firstIndexFormat    = "unibus-index/1"
)

// canReadFormat reports whether this version, which writes the format current, can read a file in the format got.
func canReadFormat(got, current string) bool {
	for evidence, proof := range legacyFormats {
		if got == evidence && current == EvidenceFormat || got == proof && current == ProofFormat {
			return true
		}
	}
	return got == current
}

// verifyLegacyProof verifies the stored proof of a bundle from an earlier version. The result keeps the recorded
// verdicts, and lists the claims for which this version reaches a different verdict.
func verifyLegacyProof(stored Proof, bundle *Sealed) (*judgement, error) {
	var c comparison // differ adds an error to c.errs if its two values are not equal
	c.differ("evidence", stored.Evidence, bundle.Evidence)
	c.differ("digest of the evidence", stored.EvidenceDigest, bundle.manifest.evidence().digest())
	c.differ("operations", stored.Ops, len(bundle.History.Ops))
	c.differ("number of claims", len(stored.Claims), len(bundle.Evidence.Claims))
	// conclude derives the status from the recorded verdicts. The recorded status must match, except that a recorded
	// failure may now count as inconclusive.
	if status, _ := conclude(stored); status != StatusInconclusive || stored.Status != StatusFail {
		c.differ("status", stored.Status, status)
	}
	if len(c.errs) > 0 {
		return nil, errors.Join(c.errs...)
	}
	j := &judgement{sealed: bundle, proof: stored, legacy: true}
	deadline := time.Now().Add(maxJudging)
	var disagreements []string
	for i, was := range stored.Claims {
		if time.Now().After(deadline) {
			return nil, ErrTooSlow
		}
		now := judgeClaim(bundle.Evidence.Claims[i], bundle.Evidence, bundle.History)
		name := "claim " + now.Claim.ID
		c.differ(name, was.Claim, now.Claim)
		switch {
		case verdictOf(was) == verdictOf(now):
		// No change in the checkers explains the next three differences. First, only Satisfied differs.
		case was.Result.Verdict == now.Result.Verdict && was.Result.Code == now.Result.Code,
			// The claim is recorded as satisfied, although its verdict is not the expected one.
			was.Satisfied && was.Result.Verdict != was.Claim.Expect,
			// A recorded pass hides a lost message, which every version detects unless the rules have been revised.
			was.Result.Verdict == check.Pass && now.Result.Code == check.CodeAckedMissing &&
				!rulesChangedFor(now.Claim, bundle):
			c.differ("verdict of "+name, verdictOf(was), verdictOf(now))
		default:
			j.recorded = append(j.recorded, now.Claim.ID)
			disagreements = append(disagreements, fmt.Sprintf("%s is recorded as %s; this version says %s: %s", now.Claim.ID,
				verdictWithCode(was.Result.Verdict, was.Result.Code),
				verdictWithCode(now.Result.Verdict, now.Result.Code), sentence(now.Result.Reason)))
		}
	}
	j.notes = append([]string{fmt.Sprintf("an earlier version wrote this bundle (%s): its digests were checked, and "+
		"%d of %s judged again with the same verdict; figures, self-tests and reports are as recorded", stored.Format,
		len(stored.Claims)-len(j.recorded), plural(len(stored.Claims), "claim was", "claims were"))}, disagreements...)
	earlier := "has the earlier format " + stored.Format
	if stored.Format == ProofFormat {
		earlier = "was judged by earlier rules"
	}
	j.addCaveat("this bundle " + earlier + ", and its figures and self-tests are shown as recorded")
	if len(j.recorded) > 0 {
		j.addCaveat("the verdicts of " + strings.Join(j.recorded, ", ") + " are the recorded ones, which this version " +
			"could not confirm")
	}
	return j, errors.Join(c.errs...)
}

// addCaveat adds a remark that is shown with the verdict.
func (j *judgement) addCaveat(what string) {
	p := &j.proof
	why := p.reason()
	p.Evidence.NotExamined = append(slices.Clip(p.Evidence.NotExamined), what)
	p.Why = why + p.caveat()
}

// formatOf returns the "format" field of a JSON document, or "".
func formatOf(b []byte) string {
	var head struct {
		Format string `json:"format"`
	}
	if json.Unmarshal(b, &head) != nil {
		return ""
	}
	return head.Format
}
