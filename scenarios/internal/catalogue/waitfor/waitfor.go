// Package waitfor has steps that wait until the claims of a scenario have their evidence. The steps read
// what is needed from the claims, so a wait cannot be shorter than its bound. They judge nothing:
// the run goes on after the limit, and the claim then fails with its figure.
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
	"github.com/unibus/unibus/sut/await"
)

const (
	poll = 200 * time.Millisecond
	// overtime follows a bound, so that a failure shows how long one more election took.
	overtime = 10 * time.Second
	// unbounded is the limit for a claim without a bound: an election or two, on a busy machine.
	unbounded = 40 * time.Second
)

// claim is a claim that must hold, with the parameters that say what it needs.
type claim struct {
	id   string
	spec check.Spec

	Window check.Window `json:"window"`
	MaxGap float64      `json:"max_gap_seconds"`
	Within float64      `json:"within_seconds"`
	Want   string       `json:"want"`
	minimums
}

func (c claim) by(checkers ...check.Checker) bool {
	return slices.ContainsFunc(checkers, func(x check.Checker) bool { return x.Name() == c.spec.Checker })
}

// Evidence waits for the claims whose window ends at a mark. A claim that clients are served must
// hold for the time since this step began: earlier successes may precede the effect of a fault. Any
// other claim must no longer be inconclusive.
//
// Put an [engine.Hold] first if the fault needs time to take effect, or if a claim says that
// something never happens.
func Evidence(mark string) engine.Step {
	return engine.Do("wait for the evidence up to "+mark, func(ctx context.Context, r *engine.Run) error {
		began := r.Rec.Now()
		return wait(ctx, r, func(c claim) bool { return c.Window.To == mark }, func(c claim, h history.History) bool {
			h = withMark(h, mark, r.Rec.Now())
			if c.by(check.Availability{}, check.ClientGaps{}) || c.Want == check.WantEnds200 {
				return c.judge(withMark(h, c.Window.From, began)).Verdict == check.Pass
			}
			return c.judge(h).Verdict != check.Inconclusive
		})
	}).As(engine.StepSpec{Verb: verb.WaitEvidence, Label: mark})
}

// withMark sets a mark in a copy of the history. Checkers see the first mark of a name.
func withMark(h history.History, name string, at int64) history.History {
	h.Events = append([]history.Event{{Kind: "mark", Name: name, At: at}}, h.Events...)
	return h
}

func (c claim) judge(h history.History) check.Result {
	res, _ := c.spec.Run(&h) // inconclusive after an error, which the proof reports
	return res
}

func (c claim) limit() time.Duration {
	if bound := max(c.MaxGap, c.Within); bound > 0 {
		return time.Duration(bound*float64(time.Second)) + overtime
	}
	return unbounded
}

// wait returns when each selected claim has its evidence, or is past its limit.
func wait(ctx context.Context, r *engine.Run, selected func(claim) bool, has func(claim, history.History) bool) error {
	var claims []claim
	for _, made := range r.Scenario.Claims(r) {
		c := claim{id: made.ID, spec: made.Spec.Sparser(r.Settings.Density)}
		if err := json.Unmarshal(c.spec.Params, &c); err != nil {
			return fmt.Errorf("read the parameters of %s: %w", c.id, err)
		}
		if !made.NegativeControl() && selected(c) {
			claims = append(claims, c)
		}
	}
	began := time.Now()
	await.Until(ctx, poll, func() bool {
		var h history.History // the recorder only appends, so clients need not wait for the checkers
		r.Rec.Last(func(now *history.History) { h = *now })
		return !slices.ContainsFunc(claims, func(c claim) bool { return time.Since(began) < c.limit() && !has(c, h) })
	})
	return ctx.Err()
}
