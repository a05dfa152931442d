package check

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file implements the checker that catches resource regressions between two builds. The measurements are events
// in the run's history. A figure is a named quantity, such as CPU time or memory.

const (
	codeCostsMore = "costs-more"
	promiseCost   = "A build uses no more for the same work than the last release, and gives back what it took " +
		"(docs/ci.md)."

	costNow, costBefore = "now", "before" // event data keys: current and reference build
)

// Cost compares the resource usage of the current build with that of a reference build for one
// workload, named by Work. Only the figures in Limits are checked. If a figure was measured several
// times, the two builds' medians are compared. A figure without measurements makes the result
// inconclusive, unless another figure fails.
type Cost struct {
	Work   string      `json:"work"`
	Limits []CostLimit `json:"limits"`
}

// A CostLimit allows a figure to reach Ratio times its value in the reference build, plus Margin.
type CostLimit struct {
	Figure string  `json:"figure"`
	Ratio  float64 `json:"ratio"`
	Margin float64 `json:"margin"`
}

// A CostRow compares one figure of a workload between the reference build (Before) and the current
// build (Now).
type CostRow struct {
	Work   string  `json:"work"`
	Figure string  `json:"figure"`
	Before float64 `json:"before"`
	Now    float64 `json:"now"`
	Limit  float64 `json:"limit"`
}

// Name implements Checker.
func (Cost) Name() string { return "cost" }

// Event returns the history event that records one measurement of both builds.
func (c Cost) Event(figure string, before, now float64) history.Event {
	return history.Event{Kind: c.Name(), Name: c.Work, Detail: figure,
		Data: map[string]any{costBefore: round(before), costNow: round(now)}}
}

func (c Cost) measures(e *history.Event, figure string) bool {
	return e.Kind == c.Name() && e.Name == c.Work && e.Detail == figure
}

// Rows extracts the comparison table from a result of this checker.
func (c Cost) Rows(r Result) (rows []CostRow) {
	for _, l := range c.Limits {
		before, _ := r.Figure(l.Figure + "_before")
		if now, ok := r.Figure(l.Figure); ok {
			rows = append(rows, CostRow{Work: c.Work, Figure: l.Figure, Before: before, Now: now, Limit: l.limitFor(before)})
		}
	}
	return rows
}

// exceeded returns the figures that are above their limits. The others are omitted to keep reports
// short.
func (c Cost) exceeded(r Result) (all []Threshold) {
	for _, row := range c.Rows(r) {
		if row.Now > row.Limit {
			measured := Figure{Name: row.Figure, Value: row.Now}
			all = append(all, Threshold{Figure: measured, Bound: AtMost(row.Figure, row.Limit)})
		}
	}
	return all
}

// limitFor returns the limit for a figure whose reference value is before. The product is rounded
// separately, because a fused multiply-add would give a different result on some CPUs.
func (l CostLimit) limitFor(before float64) float64 {
	return round(round(max(before, 0)*l.Ratio) + l.Margin)
}

// median returns the median of a figure for one build, and the time of the last measurement. The
// side is costNow or costBefore.
func (c Cost) median(h *history.History, figure, side string) (_ float64, at int64, _ error) {
	var values []float64
	for i := range h.Events {
		if e := &h.Events[i]; c.measures(e, figure) {
			v, ok := number(e, side)
			if !ok {
				return 0, 0, inconclusive(CodeBadRecord, "A measurement of %s lacks %q.", figure, side)
			}
			values = append(values, v)
			at = e.At
		}
	}
	slices.Sort(values)
	return round(median(values)), at, tooFew(CodeTooFewEvents, len(values), 1, "measurements of %s are in the record",
		figure)
}

func (c Cost) judge(h *history.History) (judgement, error) {
	if len(c.Limits) == 0 {
		return judgement{}, inconclusive(CodeBadParams, "The claim has no limit.")
	}
	overLimit := newViolation(codeCostsMore, promiseCost,
		"{measurement|measurements} {is|are} above {its limit|their limits}")
	overLimit.fix = "If you mean the increase, accept it with accept_costs in the policy of the gate."
	j := judgement{violations: []*violation{overLimit},
		passReason: fmt.Sprintf("All measurements (%d) are within their limits.", len(c.Limits))}
	for _, l := range c.Limits {
		now, at, err := c.median(h, l.Figure, costNow)
		if err != nil {
			j.whyInconclusive = cmp.Or(j.whyInconclusive, err) // makes the result inconclusive, unless a figure fails
			continue
		}
		before, _, err := c.median(h, l.Figure, costBefore)
		if err != nil {
			j.whyInconclusive = cmp.Or(j.whyInconclusive, err)
			continue
		}
		j.figures = append(j.figures, Figure{Name: l.Figure, Value: now}, Figure{Name: l.Figure + "_before", Value: before})
		if limit := l.limitFor(before); now > limit {
			overLimit.add(atTime(at), "%s is %.2f, was %.2f, and may be %.2f", l.Figure, now, before, limit)
			// The summary quotes the first figure that is over its limit, and counts all of them.
			overLimit.reason = fmt.Sprintf("%s. Figures above their limits: %d.", overLimit.witnesses[0].Text, overLimit.count)
		}
	}
	return j, nil
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c Cost) corruptions() []Corruption {
	if len(c.Limits) == 0 {
		return nil
	}
	return []Corruption{{Name: "raise-cost", Verdict: Fail, Code: codeCostsMore, Apply: c.raise},
		{Name: "drop-cost", Verdict: Inconclusive, Code: CodeTooFewEvents, Apply: c.drop}}
}

// raise puts the current build's measurements of a random figure just above their limit.
func (c Cost) raise(h *history.History, rng *rand.Rand) string {
	l := c.Limits[rng.IntN(len(c.Limits))]
	before, _, _ := c.median(h, l.Figure, costBefore) // cannot fail: self-tests run on passing histories
	h.Events = slices.Clone(h.Events)
	for i := range h.Events {
		if e := &h.Events[i]; c.measures(e, l.Figure) {
			e.Data = maps.Clone(e.Data)
			e.Data[costNow] = l.limitFor(before)*1.01 + 0.01 // adding 0.01 is needed if the limit is 0
		}
	}
	return "raised " + l.Figure + " just above its limit"
}

// drop removes the measurements of a random figure.
func (c Cost) drop(h *history.History, rng *rand.Rand) string {
	figure := c.Limits[rng.IntN(len(c.Limits))].Figure
	h.Events = without(h.Events, func(e history.Event) bool { return c.measures(&e, figure) })
	return "removed the measurements of " + figure
}
