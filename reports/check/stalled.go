package check

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// CodeStalled is Inconclusive: a claim about time was missed, and stalls of the machine explain that.
const CodeStalled = "machine-stalled"

// aboutTime lists the only codes that a stall can explain. No loss, divergence or wrong answer
// belongs here.
var aboutTime = []string{
	// failures
	CodeGapTooLong, CodeLate, CodeTooSlow, CodeSilent, CodeStranded, CodeUnavailable, CodeNotConverged,
	CodeNeverReady, CodeRefused,
	CodeOutOfBounds, // only with FigureWaits
	// lack of evidence
	CodeNoMark, CodeUnsettled, CodeTooFewSamples, CodeTooFewOps, CodeTooFewAcked, CodeTooFewTries,
	CodeTooFewBefore, CodeTooFewDuring, CodeTooFewAfter, CodeTooFewArrived, CodeWorkloadIdle,
}

// delay is a time in which something took too long.
type delay struct {
	Span
	excess int64 // the machine must have stalled for so long in the span to explain it
}

// overran is a wait that ended, but later than allowed.
func overran(s Span, allowedSeconds float64) delay {
	return delay{s, s.length() - nanos(allowedSeconds)}
}

// gaveUp is a wait whose end is unknown. Only a machine that stalled for half of it explains that.
func gaveUp(s Span) delay { return delay{s, s.length() / 2} }

// waited is a wait with a bound. One that was cut off may have gone on for ever.
func waited(s Span, allowedSeconds float64, cutOff bool) delay {
	d := overran(s, allowedSeconds)
	if cutOff {
		d.excess = max(d.excess, gaveUp(s).excess)
	}
	return d
}

// longGaps returns every gap between the ascending times that is too long. A stall in the longest
// one must not excuse the others.
func longGaps(times []int64, w Span, pauses semantics.Spans, allowedSeconds float64) (delays []delay) {
	last := w.From
	for i, t := range append(slices.Clone(times), w.To) {
		if length := pauses.Outside(last, t); length > nanos(allowedSeconds) {
			delays = append(delays, waited(Span{last, t}, allowedSeconds+seconds(t-last-length), i == len(times)))
		}
		last = t
	}
	return delays
}

// fellShort is a time that lacks a share of the expected polls or operations.
func fellShort(s Span, share float64) delay {
	return delay{s, min(int64(share*float64(s.length())), gaveUp(s).excess)}
}

// after says which delays led to a violation. One without a delay is never excused.
func (m moment) after(delays ...delay) moment {
	m.delays = delays
	return m
}

// delayed is [inconclusive] for evidence that is missing because of delays.
func delayed(delays []delay, code, reason string, args ...any) error {
	return &insufficient{code: code, reason: fmt.Sprintf(reason, args...), delays: delays}
}

// timedOutSteps returns the waits that ended the run early.
func timedOutSteps(h *history.History) (delays []delay) {
	for i := range h.Events {
		if since, ok := number(&h.Events[i], history.DataTimedOut); ok {
			delays = append(delays, gaveUp(Span{int64(since), h.Events[i].At}))
		}
	}
	return delays
}

// failedWaits returns the [FigureWaits] of a measurement, and none if they are unreadable.
func failedWaits(e *history.Event) (delays []delay) {
	var waits [][2]int64
	b, err := json.Marshal(e.Data[FigureWaits])
	if err != nil || json.Unmarshal(b, &waits) != nil {
		return nil
	}
	for _, w := range waits {
		delays = append(delays, gaveUp(Span{w[0], w[1]}))
	}
	return delays
}

func everConverged(h *history.History) bool {
	return slices.ContainsFunc(h.Events, func(e history.Event) bool {
		c, ok := e.Convergence()
		return ok && c.OK
	})
}

// agreedAtEnd reports whether the nodes reported the same of each stream once the clients were gone.
// Replicas that differed under load were then only behind.
func agreedAtEnd(h *history.History) bool {
	copies := map[string][4]uint64{}
	for _, r := range h.Replicas {
		if r.Source != "jsz" {
			continue
		}
		state := [4]uint64{r.First, r.Last, r.Msgs, r.Bytes}
		if other, ok := copies[r.Target]; ok && other != state {
			return false
		}
		copies[r.Target] = state
	}
	return len(copies) > 0
}

// excuseStalls makes a doubt of each violation whose occurrences the stalls all explain. Any other
// violation still fails the claim.
func (j judgement) excuseStalls(c Checker, h *history.History) judgement {
	if j.doubt == nil && !slices.ContainsFunc(j.broken, func(v *violation) bool { return len(v.delays) > 0 }) {
		return j // there is nothing to excuse, and the stalls take long to decode
	}
	stalls, measured := h.Stalls()
	if !measured {
		return j
	}
	excuse := func(code, reason string, delays []delay) bool {
		unexplained := func(d delay) bool { return stalls.Within(d.From, d.To) < max(d.excess, 1) }
		if !slices.Contains(aboutTime, code) || len(delays) == 0 || slices.ContainsFunc(delays, unexplained) {
			return false
		}
		d := delays[0]
		j.doubt = inconclusive(CodeStalled, "The machine stalled for %.3f s of the %.3f s from +%.3fs on; %.3f s "+
			"explain this (%s): %s", seconds(stalls.Within(d.From, d.To)), seconds(d.length()), seconds(d.From),
			seconds(d.excess), code, reason)
		return true
	}
	var lack *insufficient
	if errors.As(j.doubt, &lack) {
		if lack.short > 0 {
			lack.delays = []delay{fellShort(judgedSpan(c, h), lack.short)}
		}
		excuse(lack.code, lack.reason, lack.delays)
	}
	j.broken = slices.DeleteFunc(slices.Clone(j.broken), func(v *violation) bool {
		return v.delayed == v.count && excuse(v.code, v.sentence(), v.delays)
	})
	return j
}

// judgedSpan is the checker's window, or the whole run if it has none.
func judgedSpan(c Checker, h *history.History) Span {
	var w Window
	if f := reflect.Indirect(reflect.ValueOf(c)).FieldByName("Window"); f.IsValid() {
		w, _ = f.Interface().(Window)
	}
	s, _ := w.Span(h) // empty without its marks, and then no stall is in it
	return s
}
