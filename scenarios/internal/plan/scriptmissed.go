package plan

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// This file records the steps of a script that did not happen as written, which are called missed. A missed step makes
// the run inconclusive, because a script that skipped a step has not tested what its author meant.
// [script.Script.MissedSteps] decides which steps count.
//
// The number of missed steps is recorded in the history as a measurement, and the claim [NoMissedStepsClaim] requires
// it to be 0.

// The name of the measurement behind [NoMissedStepsClaim], and the key of its count. The key counts every kind of
// missed step, not only refusals. Both strings must stay, because the gate checks stored bundles against the current
// claim.
const playedMeasurement, figureMissed = "requests of the scripts", "refused"

// NoMissedStepsClaim returns the claim that every required step of a script happened as written. See
// [script.Script.MissedSteps].
func NoMissedStepsClaim() reports.Claim {
	return engine.Claim("scripts-played", "Every required step of the script ran as written.",
		check.Measured{Names: []string{playedMeasurement}, Needs: []check.Bound{check.Exactly(figureMissed, 0)}})
}

// recordMiss records that the n-th step did not happen as written, unless err is nil. It records nothing in the
// explorer, which counts such steps itself.
func (sr *scriptRun) recordMiss(n int, err error) {
	if err != nil && !runsInExplorer(sr.r) {
		sr.r.Rec.Event(script.MissEvent(n, err))
	}
}

// wasMissed reports whether the n-th step did not happen as written. Rec.Last gives access to the history so far.
func (sr *scriptRun) wasMissed(n int) (missed bool) {
	sr.r.Rec.Last(func(h *history.History) { missed = sr.WasMissed(h, n) })
	return missed
}

// anyMissed reports whether any step has been missed so far, in which case a wrong answer may only be a consequence.
func (sr *scriptRun) anyMissed() bool { return len(sr.missedSteps()) > 0 }

// missedSteps describes the steps that have been missed so far. It first waits for the background check that the latest
// fault took effect, because a fault without effect is a missed step too.
func (sr *scriptRun) missedSteps() (lines []string) {
	sr.awaitProbe()
	sr.r.Rec.Last(func(h *history.History) { lines = sr.MissedSteps(h) })
	return lines
}

// recordMissedCount records the measurement that [NoMissedStepsClaim] checks. Call it after the last step has ended.
func (sr *scriptRun) recordMissedCount() {
	const shown = 3 // missed steps that the measurement describes
	lines := sr.missedSteps()
	if runsInExplorer(sr.r) {
		return
	}
	detail := strings.Join(lines[:min(len(lines), shown)], "; ")
	if len(lines) > shown {
		detail += fmt.Sprintf("; and %d more", len(lines)-shown)
	}
	sr.r.Measure(playedMeasurement, detail, map[string]any{figureMissed: len(lines)})
	var unsent []string
	sr.r.Rec.Last(func(h *history.History) { unsent = sr.UnsentSteps(h) })
	if len(unsent) > 0 {
		sr.r.NotExamined("Optional requests that the client could not send, in " + strings.Join(unsent, ", ") + ".")
	}
}
