package reports

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// EndedEarly reports whether steps were left out, because of the cluster or of the harness.
func (p Proof) EndedEarly() bool {
	return p.Stopped != "" || len(p.Evidence.Errors) > 0 &&
		slices.ContainsFunc(p.Claims, func(r ClaimResult) bool { return r.Result.Code == check.CodeNoMark })
}

// CutOff reports whether a claim has no verdict only because the run ended early.
func (p Proof) CutOff(r ClaimResult) bool {
	if r.Result.Verdict != check.Inconclusive || r.Stalled() {
		return false
	}
	switch r.Result.Code {
	case CodeCrashed, CodeRejected, CodeNotFinite, check.CodeBadParams, check.CodeBadRecord, check.CodeBadClock,
		check.CodeSearchTimeout, check.CodeUnreadable: // a longer run would not have helped
		return false
	}
	return p.EndedEarly()
}

// Shown returns the claims that reports list one by one, the gravest first, and the ids of those
// that they fold into one line.
func (p Proof) Shown() (listed []ClaimResult, folded []string) {
	for _, r := range p.GravestFirst() {
		if p.CutOff(r) {
			folded = append(folded, r.Claim.ID)
		} else {
			listed = append(listed, r)
		}
	}
	return listed, folded
}

// FoldedText is the one line for the claims that an early end left without a verdict.
func FoldedText(ids []string) string {
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf("The run stopped before %s could be checked: %s.", text.Plural(len(ids), "claim"), text.SomeOf(ids))
}

// refusedPrefix begins what package faults records for an operator action that the server refused.
const refusedPrefix = "refused: "

// Blame is the sentence for an error of the run. A refused action is the plan's mistake, not the
// harness's, and an interrupt is nobody's.
func (p Proof) Blame(err string) string {
	return cmp.Or(p.interruption(err), p.refusal(err), "The harness failed: "+text.Sentence(err))
}

// interruption is the sentence for the error of a step that was interrupted, or "".
func (p Proof) interruption(err string) string {
	if step, cause, ok := strings.Cut(err, ": interrupted: "); ok && p.Evidence.Interrupted {
		return fmt.Sprintf("The run was interrupted at the step %q (%s).", step, cause)
	}
	return ""
}

// refusal is the sentence for an error that is a refused action, or "".
func (p Proof) refusal(err string) string {
	for _, f := range p.Faults {
		if _, why, refused := strings.Cut(f.NotSeen, refusedPrefix); refused && f.Action && strings.Contains(err, why) {
			return fmt.Sprintf("The step %s was refused: %s", f.Name[strings.Index(f.Name, " ")+1:], text.Sentence(why))
		}
	}
	return ""
}

// HarnessErrors are the errors of the run that [Proof.Blame] attributes to the harness.
func (p Proof) HarnessErrors() []string {
	return slices.DeleteFunc(slices.Clone(p.Evidence.Errors), func(err string) bool {
		return p.interruption(err) != "" || p.refusal(err) != ""
	})
}
