// Package waitfor provides steps that wait until a scenario's claims have enough evidence to be checked.
//
// A fixed wait is either too short on a slow machine or wastes time on a fast one. These steps instead poll the
// history recorded so far. They derive their timeouts from the claims' parameters, so a wait is never cut off
// before the claim's limit. A timeout is not an error: the run continues, and the claim later reports what was
// measured.
package waitfor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/base/await"
)

// A claim is a statement about the run that a checker verifies from the history, with the verdict pass, fail or
// inconclusive. A mark is a named moment in the history, and a claim's window is the time between two marks.

const (
	pollInterval = 200 * time.Millisecond
	// overtime is added to a claim's limit, so that a failed claim shows how long one more election took.
	overtime = 10 * time.Second
	// defaultTimeout applies to a claim without a time limit. It allows an election or two on a busy machine.
	defaultTimeout = 40 * time.Second
)

// claim is a claim that must hold, with the checker parameters that determine what to wait for. The exported fields
// are decoded from spec.Params, and are zero if the checker has no such parameter.
type claim struct {
	id   string
	spec check.Spec

	Window check.Window `json:"window"`
	MaxGap float64      `json:"max_gap_seconds"`
	Within float64      `json:"within_seconds"`
	Want   string       `json:"want"`
	minimums
}

func (c claim) usesChecker(checkers ...check.Checker) bool {
	return slices.ContainsFunc(checkers, func(x check.Checker) bool { return x.Name() == c.spec.Checker })
}

// Evidence returns a step that waits for the claims whose window ends at mark. It checks them as if the mark were
// set now.
//
// A claim that clients are served must pass for the time since this step began, because earlier successes may
// predate the fault's effect. Any other claim only needs to be no longer inconclusive.
//
// Put an [engine.Hold] before this step if the fault needs time to take effect, or if a claim says that something
// never happens.
func Evidence(mark string) engine.Step {
	return engine.Do("wait for the evidence up to "+mark, func(ctx context.Context, r *engine.Run) error {
		began := r.Rec.Now()
		return wait(ctx, r, func(c claim) bool { return c.Window.To == mark }, func(c claim, h history.History) bool {
			h = withMark(h, mark, r.Rec.Now())
			// WantEnds200 asks that a health endpoint returns 200 at the end of the window.
			isAboutService := c.usesChecker(check.Availability{}, check.ClientGaps{}) || c.Want == check.WantEnds200
			if isAboutService {
				return c.evaluate(withMark(h, c.Window.From, began)).Verdict == check.Pass
			}
			return c.evaluate(h).Verdict != check.Inconclusive
		})
	}).As(engine.StepSpec{Verb: verb.WaitEvidence, Label: mark})
}

// withMark returns a copy of the history with a mark prepended. Checkers use the first mark with a given name, so
// it overrides any existing mark.
func withMark(h history.History, name string, at int64) history.History {
	h.Events = append([]history.Event{{Kind: "mark", Name: name, At: at}}, h.Events...)
	return h
}

func (c claim) evaluate(h history.History) check.Result {
	res, _ := c.spec.Run(&h) // an error makes the result inconclusive, and the proof reports it later
	return res
}

func (c claim) timeout() time.Duration {
	if bound := max(c.MaxGap, c.Within); bound > 0 {
		return time.Duration(bound*float64(time.Second)) + overtime
	}
	return defaultTimeout
}

// wait blocks until each selected claim has its evidence or has timed out. It ignores negative controls, which are
// claims that must fail.
func wait(ctx context.Context, r *engine.Run, selected func(claim) bool,
	hasEvidence func(claim, history.History) bool) error {
	var claims []claim
	for _, original := range r.Scenario.Claims(r) {
		// Sparser lowers the minimum counts for a run that sends only a fraction (Density) of the usual traffic.
		c := claim{id: original.ID, spec: original.Spec.Sparser(r.Settings.Density)}
		if err := json.Unmarshal(c.spec.Params, &c); err != nil {
			return fmt.Errorf("read the parameters of %s: %w", c.id, err)
		}
		if !original.NegativeControl() && selected(c) {
			claims = append(claims, c)
		}
	}
	began := time.Now()
	await.Until(ctx, pollInterval, func() bool {
		// The recorder only appends, so a shallow copy is safe to read without blocking the clients.
		var h history.History
		r.Rec.Last(func(now *history.History) { h = *now })
		isPending := func(c claim) bool { return time.Since(began) < c.timeout() && !hasEvidence(c, h) }
		return !slices.ContainsFunc(claims, isPending)
	})
	return ctx.Err()
}
