package reports

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// How package engine records that the cluster did not let a scenario go on.
const (
	stoppedNote   = "scenario stopped early"
	stoppedPrefix = "the cluster did not do what the next step needs: "
)

// stopReason is the sentence for [Proof.Stopped].
func stopReason(h *history.History) string {
	step := ""
	for _, e := range h.Events {
		switch {
		case e.Kind == "phase":
			step = fmt.Sprintf(" at the step %q", e.Name)
		case e.Kind == "note" && e.Name == stoppedNote:
			why := strings.ReplaceAll(strings.Replace(e.Detail, stoppedPrefix, "", 1), "\n", ": ")
			return "The run stopped early" + step + ": " + sentence(why)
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
	if r.Result.Verdict != check.Inconclusive {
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
	return fmt.Sprintf("The early end left %s without a verdict: %s.", plural(len(ids), "claim"),
		strings.Join(ids, ", "))
}
