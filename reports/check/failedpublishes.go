package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file implements the checker FailedPublishes, which measures how many publishes a fault made fail, and can
// hold that number to a limit. It reads the history, the record of all client operations in a run.

const promiseFailures = "The scenario's own limit: at most the stated number of publishes get no acknowledgement."

// errorFigurePrefix is the name prefix of the figures that count one kind of error, as in "error
// timeout".
const errorFigurePrefix = "error "

// FailedPublishes counts the publishes that were not acknowledged, grouped by error. Every attempt
// counts, even if a retry succeeded. It does not check whether a message was stored.
type FailedPublishes struct {
	Max *int `json:"max,omitempty"` // maximum number of failed attempts; nil means no limit
}

// Name implements Checker.
func (FailedPublishes) Name() string { return "failed-publishes" }

// judge counts the failed attempts. The counts are always reported as figures, but they fail the claim only above
// Max.
func (c FailedPublishes) judge(h *history.History) (judgement, error) {
	failed := newViolation(CodeOpsFailed, promiseFailures, "")
	byError := map[string]int{}
	everAcked := map[string]bool{} // by payload, which the retries of a message share
	attempts := 0
	for op := range operations(h, "", history.Publish) { // to any stream
		attempts++
		everAcked[op.Value] = everAcked[op.Value] || op.Outcome == history.OK
		if op.Outcome != history.OK {
			why := cmp.Or(op.Err, "no answer")
			byError[why]++
			subject := op.Key
			failed.add(atOps(op), "%s published to %s at %s: %s", op.Client, subject, cmp.Or(op.Node, "no node"), why)
		}
	}
	if attempts == 0 {
		return judgement{}, inconclusive(CodeNoOps, "The record has no publish.")
	}
	neverAcked := 0
	for _, ok := range everAcked {
		if !ok {
			neverAcked++
		}
	}
	j := judgement{figures: []Figure{count("failed", failed.count), count("attempts", attempts),
		count("never_acked", neverAcked)},
		passReason: text.Sprintf("{The|All} %d {publish|publishes} {was|were} acknowledged.", attempts)}
	for _, why := range sortedKeys(byError) {
		j.figures = append(j.figures, count(errorFigurePrefix+why, byError[why]))
	}
	if failed.count > 0 {
		j.passWitnesses = failed.witnesses
		j.passReason = text.Sprintf("%d of %d {publish|publishes} failed (%s); %d {message|messages} got no ack in any "+
			"attempt.",
			failed.count, attempts, formatErrorCounts(j.figures), neverAcked)
	}
	if c.Max != nil && failed.count > *c.Max {
		j.violations = []*violation{failed}
		failed.reason = fmt.Sprintf("%s At most %d may fail.", j.passReason, *c.Max)
	}
	return j, nil
}

// formatErrorCounts formats the error figures, most frequent first: "12 timeout, 3 no-responders".
func formatErrorCounts(figures []Figure) string {
	var parts []string
	mostFirst := func(a, b Figure) int { return cmp.Compare(b.Value, a.Value) }
	for _, f := range slices.SortedStableFunc(slices.Values(figures), mostFirst) {
		if why, ok := strings.CutPrefix(f.Name, errorFigurePrefix); ok {
			parts = append(parts, fmt.Sprintf("%.0f %s", f.Value, why))
		}
	}
	return strings.Join(parts, ", ")
}

// headline returns the numbers for the summary of a run.
func (FailedPublishes) headline(r Result) Headline {
	return Headline{Publishes: r.sum("attempts"), Failed: r.sum("failed"), Errors: formatErrorCounts(r.Figures)}
}

// corruptions returns the checker's self-test: if every publish of a passing history is changed to a timeout, the
// checker must fail. Without a limit it cannot fail, so there is no test.
func (c FailedPublishes) corruptions() []Corruption {
	if c.Max == nil {
		return nil
	}
	return []Corruption{{Name: "time-out-all", Verdict: Fail, Code: CodeOpsFailed, Needs: "more publishes than may fail",
		Apply: func(h *history.History, _ *rand.Rand) string {
			n := changeAll(&h.Ops, func(op *history.Op) bool { return op.Kind == history.Publish }, timeOut)
			if n <= *c.Max {
				return "" // too few publishes: the test does not apply
			}
			return fmt.Sprintf("let all %d publishes time out", n)
		}}}
}
