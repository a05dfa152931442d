package check

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// KindMeasured is the kind of the events that Measured judges: measurements of a scenario's step,
// in Data.
const KindMeasured = "measured"

// FigureFailed is true if a step did not succeed. The event's detail says why.
const FigureFailed = "step_failed"

// FigureWaits may accompany a true FigureFailed. It lists the start and the end of each part of the step that failed,
// and may have run out of time. Stalls of the machine explain the failure if they take half of each.
const FigureWaits = "failed_waits"

// FigureStep is the number of the script's step whose answer was measured, counted from 1.
const FigureStep = "script_step"

// Measured judges what steps of the scenario measured. Every event with a fitting name must satisfy
// every bound and pair.
type Measured struct {
	Names  []string    `json:"names"`           // prefixes of the events' names
	Min    int         `json:"min,omitempty"`   // fewer events are Inconclusive; 0 means 1
	Nodes  int         `json:"nodes,omitempty"` // different nodes in the events; 0 means any number
	Needs  []Bound     `json:"needs,omitempty"` // preconditions: if one does not hold, the result is Inconclusive
	Bounds []Bound     `json:"bounds,omitempty"`
	Same   [][2]string `json:"same,omitempty"`   // two data that must be equal
	Differ [][2]string `json:"differ,omitempty"` // two data that must not be
}

// Bound limits a figure. Both ends are allowed.
type Bound struct {
	Figure  string   `json:"figure"`
	AtLeast *float64 `json:"at_least,omitempty"`
	AtMost  *float64 `json:"at_most,omitempty"`
}

// AtLeast makes a lower bound.
func AtLeast(figure string, v float64) Bound { return Bound{Figure: figure, AtLeast: &v} }

// AtMost makes an upper bound.
func AtMost(figure string, v float64) Bound { return Bound{Figure: figure, AtMost: &v} }

// Exactly makes a bound that allows one value.
func Exactly(figure string, v float64) Bound { return Bound{Figure: figure, AtLeast: &v, AtMost: &v} }

// String is the bound in mathematical notation.
func (b Bound) String() string {
	var s []string
	if b.AtLeast != nil {
		s = append(s, fmt.Sprintf(">= %g", *b.AtLeast))
	}
	if b.AtMost != nil {
		s = append(s, fmt.Sprintf("<= %g", *b.AtMost))
	}
	return b.Figure + " " + strings.Join(s, " and ")
}

// words is the bound without its figure: "at most 25".
func (b Bound) words() string {
	switch {
	case b.AtLeast == nil && b.AtMost == nil:
		return "any value"
	case b.AtLeast == nil:
		return "at most " + decimal(*b.AtMost)
	case b.AtMost == nil:
		return "at least " + decimal(*b.AtLeast)
	case *b.AtLeast == *b.AtMost:
		return "exactly " + decimal(*b.AtMost)
	}
	return "from " + decimal(*b.AtLeast) + " to " + decimal(*b.AtMost)
}

func decimal(v float64) string { return strconv.FormatFloat(round(v), 'f', -1, 64) }

// isOutcome reports whether the bound only demands a success.
func (b Bound) isOutcome() bool {
	return b.Figure == FigureFailed && b.holds(0) || b.Figure == "ok" && b.holds(1) && !b.holds(0)
}

// missedBy says how a measurement is beyond the bound.
func (b Bound) missedBy(e *history.Event) string {
	if b.isOutcome() {
		return strings.TrimSuffix(e.Name+" failed: "+e.Detail, ": ")
	}
	if is, ok := e.Data[b.Figure].(bool); ok {
		return fmt.Sprintf("%s: %q is %t, and must be %t", measurement(e), b.Figure, is, !is)
	}
	v, _ := number(e, b.Figure)
	return fmt.Sprintf("%s: %q is %s, and must be %s", measurement(e), b.Figure, decimal(v), b.words())
}

// about returns the fields for what [Bound.missedBy] says.
func (b Bound) about(e *history.Event) About {
	if b.isOutcome() {
		return About{Event: e, Object: e.Name, Quote: e.Detail}
	}
	return About{Event: e, Object: e.Name, Facts: []string{b.Figure}}
}

func (b Bound) holds(v float64) bool {
	return (b.AtLeast == nil || v >= *b.AtLeast) && (b.AtMost == nil || v <= *b.AtMost)
}

// Name implements Checker.
func (Measured) Name() string { return "measured" }

func (c Measured) judge(h *history.History) (judgement, error) {
	if len(c.Names) == 0 || len(c.Needs)+len(c.Bounds)+len(c.Same)+len(c.Differ) == 0 {
		return judgement{}, inconclusive(CodeBadParams, "The claim names no measurement, or no limit.")
	}
	beyond := newViolation(CodeOutOfBounds, promiseMeasured,
		"{measurement|measurements} {is|are} outside {its limit|their limits}")
	differ := newViolation(CodeNotSame, promiseMeasured, "{time|times} two values differ that must be equal")
	equal := newViolation(CodeStillSame, promiseMeasured, "{time|times} two values are equal that must differ")
	j := judgement{violations: []*violation{equal, differ, beyond}}
	nodes := map[string]bool{}
	judged := 0
	for i := range h.Events {
		e := &h.Events[i]
		if !c.takes(e) {
			continue
		}
		judged++
		for _, n := range e.Nodes {
			nodes[n] = true
		}
		if keys := c.lacking(e); len(keys) > 0 {
			return judgement{}, inconclusive(CodeBadRecord, "The measurement %q lacks %s.", e.Name, strings.Join(keys, ", "))
		}
		for i, b := range slices.Concat(c.Needs, c.Bounds) {
			v, _ := number(e, b.Figure)
			j.figures = append(j.figures, Figure{Name: e.Name + " " + b.Figure, Value: v})
			switch {
			case b.holds(v):
			case i < len(c.Needs):
				j.whyInconclusive = cmp.Or(j.whyInconclusive, inconclusive(CodeTooFewTries, "%s.", b.missedBy(e)))
			case b.Figure == FigureFailed:
				beyond.add(atTime(e.At).withDelays(failedWaits(e)...).about(b.about(e)), "%s", b.missedBy(e))
			default:
				beyond.add(atTime(e.At).about(b.about(e)), "%s", b.missedBy(e))
			}
		}
		for _, p := range c.Same {
			if a, b := datumText(e, p[0]), datumText(e, p[1]); a != b {
				differ.add(atTime(e.At), "%s: %s is %s, %s is %s", measurement(e), p[0], a, p[1], b)
			}
		}
		for _, p := range c.Differ {
			if a, b := datumText(e, p[0]), datumText(e, p[1]); a == b {
				equal.add(atTime(e.At), "%s: %s and %s are both %s", measurement(e), p[0], p[1], a)
			}
		}
	}
	if beyond.count > 0 {
		beyond.reason = strings.TrimSuffix(beyond.witnesses[0].Text, ".") + "."
	}
	if beyond.count > 1 {
		beyond.reason += fmt.Sprintf(" This is the first of %d failures.", beyond.count)
	}
	j.figures = append(j.figures, count("events", judged), count("nodes", len(nodes)))
	j.whyInconclusive = cmp.Or(j.whyInconclusive,
		tooFew(CodeTooFewEvents, judged, max(c.Min, 1), "measurements %q are in the record", c.Names),
		tooFew(CodeTooFewNodes, len(nodes), c.Nodes, "nodes were measured"))
	j.passReason = fmt.Sprintf("All measurements (%d) are within their limits.", judged)
	return j, nil
}

// measurement names an event with its nodes and its detail.
func measurement(e *history.Event) string {
	s := e.Name
	if len(e.Nodes) > 0 {
		s += " of " + strings.Join(e.Nodes, ", ")
	}
	if e.Detail != "" {
		s += " (" + e.Detail + ")"
	}
	return s
}

func (c Measured) takes(e *history.Event) bool {
	return e.Kind == KindMeasured && hasPrefix(e.Name, c.Names)
}

// lacking lists the data that an event does not have.
func (c Measured) lacking(e *history.Event) (keys []string) {
	for _, b := range slices.Concat(c.Needs, c.Bounds) {
		if _, ok := number(e, b.Figure); !ok {
			keys = append(keys, b.Figure)
		}
	}
	for _, p := range slices.Concat(c.Same, c.Differ) {
		for _, k := range p {
			if datumText(e, k) == "" {
				keys = append(keys, k)
			}
		}
	}
	return keys
}

func number(e *history.Event, key string) (float64, bool) {
	switch v := e.Data[key].(type) {
	case float64:
		return v, true
	case int:
		return float64(v), true
	case bool:
		if v {
			return 1, true
		}
		return 0, true
	}
	return 0, false
}

// datumText returns a datum as text; "" for none.
func datumText(e *history.Event, key string) string {
	if v := e.Data[key]; v != nil {
		return fmt.Sprint(v)
	}
	return ""
}

func (c Measured) corruptions() []Corruption {
	const needs = "a measurement"
	all := []Corruption{{"drop-measures", Inconclusive, CodeTooFewEvents, "", c.dropMeasures}}
	if len(c.Bounds) > 0 {
		all = append(all, Corruption{"measure-beyond", Fail, CodeOutOfBounds, needs, c.measureBeyond(c.Bounds)})
	} else if len(c.Needs) > 0 {
		all = append(all, Corruption{"miss-precondition", Inconclusive, CodeTooFewTries, needs, c.measureBeyond(c.Needs)})
	}
	if len(c.Same) > 0 {
		all = append(all, Corruption{"measure-unlike", Fail, CodeNotSame, needs,
			c.remeasure(func(data map[string]any) { data[c.Same[0][0]] = neverSent })})
	}
	if len(c.Differ) > 0 {
		all = append(all, Corruption{"measure-unchanged", Fail, CodeStillSame, needs,
			c.remeasure(func(data map[string]any) { data[c.Differ[0][1]] = data[c.Differ[0][0]] })})
	}
	return all
}

// remeasure changes the data of one judged event.
func (c Measured) remeasure(f func(data map[string]any)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		return change(rng, &h.Events, c.takes, func(e *history.Event) string {
			e.Data = maps.Clone(e.Data)
			f(e.Data)
			return fmt.Sprintf("changed the measurement %q", e.Name)
		})
	}
}

// measureBeyond moves a figure out of one of these bounds.
func (c Measured) measureBeyond(bounds []Bound) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		b := bounds[rng.IntN(len(bounds))]
		beyond := 0.0
		switch {
		case b.AtMost != nil:
			beyond = *b.AtMost*1.01 + 1
		case b.AtLeast != nil:
			beyond = *b.AtLeast - max(1, *b.AtLeast/100)
		default:
			return "" // the bound allows everything
		}
		return c.remeasure(func(data map[string]any) { data[b.Figure] = beyond })(h, rng)
	}
}

func (c Measured) dropMeasures(h *history.History, _ *rand.Rand) string {
	h.Events = without(h.Events, func(e history.Event) bool { return c.takes(&e) })
	return "removed the measurements"
}
