package reports

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// How package engine records that a step has failed.
const (
	stoppedNote   = "scenario stopped early"
	stoppedPrefix = "the cluster did not do what the next step needs: "
	errorNote     = "harness error" // its detail begins with the step
)

// stopReason is the sentence for [Proof.Stopped]. An error of a step that the evidence does not
// list as the harness's is the cluster's too: it followed the exit of a server.
func stopReason(h *history.History, harnessErrors []string) string {
	step := ""
	aboutStep := func(err string) bool { return strings.HasPrefix(err, step+": ") }
	for _, e := range h.Events {
		why, ofStep := strings.CutPrefix(e.Detail, step+": ")
		switch {
		case e.Kind == "phase":
			step = e.Name
		case e.Kind != "note":
		case e.Name == stoppedNote, e.Name == errorNote && ofStep && !slices.ContainsFunc(harnessErrors, aboutStep):
			why = strings.ReplaceAll(strings.Replace(why, stoppedPrefix, "", 1), "\n", ": ")
			return fmt.Sprintf("The run stopped early at the step %q: %s", step, text.Sentence(why))
		}
	}
	return ""
}

// endedEarly reports whether steps were left out, because of the cluster or of the harness.
func (p Proof) endedEarly() bool {
	return p.Stopped != "" || len(p.Evidence.Errors) > 0 &&
		slices.ContainsFunc(p.Claims, func(r ClaimResult) bool { return r.Result.Code == check.CodeNoMark })
}

// cutOff reports whether a claim has no verdict only because the run ended early.
func (p Proof) cutOff(r ClaimResult) bool {
	if r.Result.Verdict != check.Inconclusive || r.stalled() {
		return false
	}
	switch r.Result.Code {
	case CodeCrashed, CodeRejected, CodeNotFinite, check.CodeBadParams, check.CodeBadRecord, check.CodeBadClock,
		check.CodeSearchTimeout, check.CodeUnreadable: // a longer run would not have helped
		return false
	}
	return p.endedEarly()
}

// shown returns the claims that reports list one by one, the gravest first, and the ids of those
// that they fold into one line.
func (p Proof) shown() (listed []ClaimResult, folded []string) {
	for _, r := range p.gravestFirst() {
		if p.cutOff(r) {
			folded = append(folded, r.Claim.ID)
		} else {
			listed = append(listed, r)
		}
	}
	return listed, folded
}

// foldedText is the one line for the claims that an early end left without a verdict.
func foldedText(ids []string) string {
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf("The run stopped before %s could be checked: %s.", text.Plural(len(ids), "claim"), text.SomeOf(ids))
}

// refusedPrefix begins what package faults records for an operator action that the server refused.
const refusedPrefix = "refused: "

// blame is the sentence for an error of the run. A refused action is the plan's mistake, not the
// harness's.
func (p Proof) blame(err string) string {
	return cmp.Or(p.refusal(err), "The harness failed: "+text.Sentence(err))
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

// harnessErrors are the errors of the run that are no refused actions.
func (p Proof) harnessErrors() []string {
	return slices.DeleteFunc(slices.Clone(p.Evidence.Errors), func(err string) bool { return p.refusal(err) != "" })
}
