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

// This file verifies bundles that were written in an earlier format or checked under earlier rules. The checkers that
// produced them no longer exist, so their proofs cannot be reproduced exactly. Verification instead checks the digests
// and reruns each claim. A different verdict is normally reported as unconfirmed. It is an error only if no version of
// the checkers could have produced the recorded result.

// legacyFormats maps each earlier format of evidence.json to the matching format of proof.json.
var legacyFormats = map[string]string{"unibus-evidence/1": "unibus-proof/1", "unibus-evidence/2": "unibus-proof/2"}

// Formats of the first release. Its files have only the old names of the fields that were later renamed.
const (
	firstEvidenceFormat = "unibus-evidence/1"
	firstIndexFormat    = "unibus-index/1"
)

// readable reports whether this version, which writes the format current, can read a file in the format got.
func readable(got, current string) bool {
	for evidence, proof := range legacyFormats {
		if got == evidence && current == EvidenceFormat || got == proof && current == ProofFormat {
			return true
		}
	}
	return got == current
}

// confirm verifies the stored proof of a bundle from an earlier version. The result keeps the recorded verdicts, and
// lists the claims for which this version reaches a different verdict.
func confirm(stored Proof, s *Sealed) (*judgement, error) {
	var c comparison
	c.differ("evidence", stored.Evidence, s.Evidence)
	c.differ("digest of the evidence", stored.EvidenceDigest, s.manifest.evidence().digest())
	c.differ("operations", stored.Ops, len(s.History.Ops))
	c.differ("number of claims", len(stored.Claims), len(s.Evidence.Claims))
	if status, _ := conclude(stored); status != StatusInconclusive || stored.Status != StatusFail {
		c.differ("status", stored.Status, status)
	}
	if len(c.errs) > 0 {
		return nil, errors.Join(c.errs...)
	}
	j := &judgement{sealed: s, proof: stored, legacy: true}
	deadline := time.Now().Add(maxJudging)
	var disagreements []string
	for i, was := range stored.Claims {
		if time.Now().After(deadline) {
			return nil, ErrTooSlow
		}
		now := judgeClaim(s.Evidence.Claims[i], s.Evidence, s.History)
		name := "claim " + now.Claim.ID
		c.differ(name, was.Claim, now.Claim)
		switch {
		case verdictOf(was) == verdictOf(now):
		// These differences cannot be explained by a change in the checkers.
		case was.Result.Verdict == now.Result.Verdict && was.Result.Code == now.Result.Code,
			was.Satisfied && was.Result.Verdict != was.Claim.Expect,
			// Every version detects a lost message.
			was.Result.Verdict == check.Pass && now.Result.Code == check.CodeAckedMissing && !revised(now.Claim, s):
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
	j.caveat("this bundle " + earlier + ", and its figures and self-tests are shown as recorded")
	if len(j.recorded) > 0 {
		j.caveat("the verdicts of " + strings.Join(j.recorded, ", ") + " are the recorded ones, which this version " +
			"could not confirm")
	}
	return j, errors.Join(c.errs...)
}

// caveat adds a remark that is shown with the verdict.
func (j *judgement) caveat(what string) {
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
