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

// The measurement of [Played], and its figure. Stored bundles have these names, and the gate checks those bundles with
// today's claim, so the names stay although the figure counts every kind of missed step.
const playing, missedSteps = "requests of the scripts", "refused"

// Played is the claim that keeps a script from passing without one of its steps. See [script.Script.Missed].
func Played() reports.Claim {
	return engine.Claim("scripts-played", "Each step that a script needs happened as written.",
		check.Measured{Names: []string{playing}, Needs: []check.Bound{check.Exactly(missedSteps, 0)}})
}

// miss records that the n-th step did not happen as written, unless err is nil. An explorer counts such steps itself.
func (p *performance) miss(n int, err error) {
	if err != nil && !p.r.Scenario.OutsideFaults {
		p.r.Rec.Event(script.MissEvent(n, err))
	}
}

// wasMissed reports whether the n-th step did not happen as written.
func (p *performance) wasMissed(n int) (missed bool) {
	p.r.Rec.Last(func(h *history.History) { missed = p.WasMissed(h, n) })
	return missed
}

// anyMissed reports whether a step has been missed so far. A wrong answer may then be the consequence.
func (p *performance) anyMissed() bool { return len(p.missed()) > 0 }

func (p *performance) missed() (lines []string) {
	p.awaitProbe()
	p.r.Rec.Last(func(h *history.History) { lines = p.Missed(h) })
	return lines
}

// measurePlayed makes the measurement of [Played], after the last step has ended.
func (p *performance) measurePlayed() {
	const shown = 3
	lines := p.missed()
	if p.r.Scenario.OutsideFaults {
		return
	}
	detail := strings.Join(lines[:min(len(lines), shown)], "; ")
	if len(lines) > shown {
		detail += fmt.Sprintf("; and %d more", len(lines)-shown)
	}
	p.r.Measure(playing, detail, map[string]any{missedSteps: len(lines)})
	var unsent []string
	p.r.Rec.Last(func(h *history.History) { unsent = p.Unsent(h) })
	if len(unsent) > 0 {
		p.r.NotExamined("Optional requests that the client could not send, in " + strings.Join(unsent, ", ") + ".")
	}
}
