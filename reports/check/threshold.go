package check

import (
	"math"
	"strings"
)

// This file extracts the numeric limits of a claim, so that a report can show each measured value (a figure) next to
// its limit, such as a write gap of 3 s against "at most 25 s". It decides no verdict: the checkers do that.

// A Threshold pairs a result's figure with the limit that the claim sets for it.
type Threshold struct {
	Figure Figure
	Bound  Bound
}

// Holds reports whether the figure is within its bound.
func (t Threshold) Holds() bool { return t.Bound.holds(t.Figure.Value) }

// Limit describes the bound in words, such as "at most 25 s".
func (t Threshold) Limit() string { return strings.TrimSpace(t.Bound.words() + " " + t.Figure.Unit) }

// margin returns the figure's distance from the nearest limit. It is negative if the limit is
// violated.
func (t Threshold) margin() float64 {
	m := math.Inf(1)
	if t.Bound.AtLeast != nil {
		m = t.Figure.Value - *t.Bound.AtLeast
	}
	if t.Bound.AtMost != nil {
		m = min(m, *t.Bound.AtMost-t.Figure.Value)
	}
	return m
}

// bounded is implemented by checkers whose parameters set limits on their figures.
type bounded interface {
	bounds() []Bound
}

// Thresholds pairs each of the checker's limits with the matching figure in r, using the worst
// value of a figure that was measured several times. A checker that counts acked writes also has an
// implicit limit of zero lost writes. For [Cost], only exceeded limits are returned.
func (s Spec) Thresholds(r Result) (all []Threshold) {
	if totals := s.Headline(r); totals.Acked > 0 || totals.Lost > 0 {
		name := "lost_writes"
		if s.Checker == (KVDurable{}).Name() { // it cannot see the loss of a value that was overwritten since
			name = "missing_at_the_end"
		}
		all = append(all, Threshold{Figure: count(name, totals.Lost), Bound: AtMost(name, 0)})
	}
	checker, _ := s.checker() // nil for an unknown one, which Run reports
	if cost, ok := checker.(Cost); ok {
		return cost.exceeded(r)
	}
	limited, ok := checker.(bounded)
	if !ok {
		return all
	}
	for _, b := range limited.bounds() {
		var worst *Threshold
		// Measured puts the measurement's name and a space before a figure's name, so match the last words.
		for _, f := range r.Figures {
			t := Threshold{Figure: Figure{Name: b.Figure, Value: f.Value, Unit: f.Unit}, Bound: b}
			if strings.HasSuffix(" "+f.Name, " "+b.Figure) && (worst == nil || t.margin() < worst.margin()) {
				worst = &t
			}
		}
		if worst != nil {
			all = append(all, *worst)
		}
	}
	return all
}

// upperBound returns an upper bound on the figure, or nil if limit is not positive, which means no limit.
func upperBound(figure string, limit float64) []Bound {
	if limit <= 0 {
		return nil
	}
	return []Bound{AtMost(figure, limit)}
}

func (c Converged) bounds() []Bound        { return upperBound("max_s", c.MaxSeconds) }
func (c Effect) bounds() []Bound           { return upperBound("after_confirmed_p99_s", c.MaxP99) }
func (c Latency) bounds() []Bound          { return upperBound("worst_ratio", c.MaxRatio) }
func (c NoAck) bounds() []Bound            { return upperBound("answer_max_s", c.MaxSilenceSeconds) }
func (c Recreation) bounds() []Bound       { return upperBound("slowest_creation_s", c.MaxSeconds) }
func (c StreamAccounting) bounds() []Bound { return upperBound("lost_s", c.MaxLostSeconds) }

func (c ClientGaps) bounds() []Bound {
	return append(upperBound("longest_gap_s", c.MaxGapSeconds), AtMost("stranded_for_s", c.endSeconds()))
}

func (c Availability) bounds() []Bound {
	return append(upperBound("longest_gap_s", c.MaxGapSeconds), upperBound("first_ok_s", c.WithinSeconds)...)
}

func (c FailedPublishes) bounds() []Bound {
	if c.Max == nil {
		return nil
	}
	return []Bound{AtMost("failed", float64(*c.Max))}
}

// bounds omits the bounds that only demand success, such as "failed is at most 0", which limit no quantity.
func (c Measured) bounds() (all []Bound) {
	for _, b := range c.Bounds {
		if !b.isOutcome() {
			all = append(all, b)
		}
	}
	return all
}
