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

// legacyFormats maps the formats of evidence.json that earlier versions wrote to those of their
// proof.json.
var legacyFormats = map[string]string{"unibus-evidence/1": "unibus-proof/1", "unibus-evidence/2": "unibus-proof/2"}

// Formats of the first release, whose files have only the former names of some fields.
const (
	firstEvidenceFormat = "unibus-evidence/1"
	firstIndexFormat    = "unibus-index/1"
)

// readable reports whether a file in the format got can be read as one in the current format.
func readable(got, current string) bool {
	for evidence, proof := range legacyFormats {
		if got == evidence && current == EvidenceFormat || got == proof && current == ProofFormat {
			return true
		}
	}
	return got == current
}

// confirm checks the proof of a bundle in an earlier format. The checkers that wrote it are gone, so
// the result has the recorded verdicts, and names those that this version does not arrive at.
func confirm(said Proof, s *Sealed) (*judgement, error) {
	var c comparison
	c.differ("evidence", said.Evidence, s.Evidence)
	c.differ("digest of the evidence", said.EvidenceDigest, s.manifest.evidence().digest())
	c.differ("operations", said.Ops, len(s.History.Ops))
	c.differ("number of claims", len(said.Claims), len(s.Evidence.Claims))
	if status, _ := conclude(said); status != StatusInconclusive || said.Status != StatusFail {
		c.differ("status", said.Status, status)
	}
	if len(c.errs) > 0 {
		return nil, errors.Join(c.errs...)
	}
	j := &judgement{sealed: s, proof: said, legacy: true}
	deadline := time.Now().Add(maxJudging)
	var doubts []string
	for i, was := range said.Claims {
		if time.Now().After(deadline) {
			return nil, ErrTooSlow
		}
		now := judgeClaim(s.Evidence.Claims[i], s.Evidence, s.History)
		name := "claim " + now.Claim.ID
		c.differ(name, was.Claim, now.Claim)
		switch {
		case verdictOf(was) == verdictOf(now):
		case was.Result.Verdict == now.Result.Verdict && was.Result.Code == now.Result.Code,
			was.Satisfied && was.Result.Verdict != was.Claim.Expect,
			// Every version has found a lost message.
			was.Result.Verdict == check.Pass && now.Result.Code == check.CodeAckedMissing && !revised(now.Claim, s):
			c.differ("verdict of "+name, verdictOf(was), verdictOf(now))
		default:
			j.recorded = append(j.recorded, now.Claim.ID)
			doubts = append(doubts, fmt.Sprintf("%s is recorded as %s; this version says %s: %s", now.Claim.ID,
				verdictWithCode(was.Result.Verdict, was.Result.Code),
				verdictWithCode(now.Result.Verdict, now.Result.Code), sentence(now.Result.Reason)))
		}
	}
	j.notes = append([]string{fmt.Sprintf("an earlier version wrote this bundle (%s): its digests were checked, and "+
		"%d of %s judged again with the same verdict; figures, self-tests and reports are as recorded", said.Format,
		len(said.Claims)-len(j.recorded), plural(len(said.Claims), "claim was", "claims were"))}, doubts...)
	earlier := "has the earlier format " + said.Format
	if said.Format == ProofFormat {
		earlier = "was judged by earlier rules"
	}
	j.caveat("this bundle " + earlier + ", and its figures and self-tests are shown as recorded")
	if len(j.recorded) > 0 {
		j.caveat("the verdicts of " + strings.Join(j.recorded, ", ") + " are the recorded ones, which this version " +
			"could not confirm")
	}
	return j, errors.Join(c.errs...)
}

// caveat adds to what is shown beside the verdict.
func (j *judgement) caveat(what string) {
	p := &j.proof
	why := p.reason()
	p.Evidence.NotExamined = append(slices.Clip(p.Evidence.NotExamined), what)
	p.Why = why + p.caveat()
}

// formatOf is the format that a file names, or "".
func formatOf(b []byte) string {
	var head struct {
		Format string `json:"format"`
	}
	if json.Unmarshal(b, &head) != nil {
		return ""
	}
	return head.Format
}
