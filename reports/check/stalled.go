package check

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file keeps an overloaded test machine from failing claims about timing.
//
// The history records when the machine's CPU or disk stalled. A checker attaches a delay to each
// timing violation: the period concerned, and the stall time needed to explain it. For example, a
// wait of 7s against a limit of 5s is explained by 2s of stalls during that wait. If stalls explain
// every occurrence of a violation, the violation makes the result inconclusive instead of failing
// it. Stalls never turn a result into a pass, and never explain a loss or a wrong answer.

// CodeStalled marks an inconclusive result: a timing claim was not met, but stalls of the test
// machine explain the miss.
const CodeStalled = "machine-stalled"

// timingCodes lists the only codes that a stall can explain. No loss, divergence or wrong answer
// belongs here.
var timingCodes = []string{
	// failures
	CodeGapTooLong, CodeLate, CodeTooSlow, CodeSilent, CodeStranded, CodeUnavailable, CodeNotConverged,
	CodeNeverReady, CodeRefused,
	CodeNoAnswer,    // only from Answered
	CodeOutOfBounds, // only with FigureWaits
	// lack of evidence
	CodeNoMark, CodeUnsettled, CodeTooFewSamples, CodeTooFewOps, CodeTooFewAcked, CodeTooFewTries,
	CodeTooFewBefore, CodeTooFewDuring, CodeTooFewAfter, CodeTooFewArrived, CodeWorkloadIdle,
}

// A delay is a period in which something took too long.
type delay struct {
	Span
	excess int64 // stall time within the span, in ns, that is needed to explain the delay
}

// overrunDelay returns the delay for a wait that finished late. Stalls must cover the time over the
// limit.
func overrunDelay(s Span, allowedSeconds float64) delay {
	return delay{Span: s, excess: s.length() - nanos(allowedSeconds)}
}

// abandonedWaitDelay returns the delay for a wait that was abandoned. Its true length is unknown, so as a
// heuristic, stalls must cover half of it.
func abandonedWaitDelay(s Span) delay { return delay{Span: s, excess: s.length() / 2} }

// longWaitDelay returns the delay for a wait that exceeded its limit. A wait that was cut off might never
// have finished, so stalls must then also cover at least half of it.
func longWaitDelay(s Span, allowedSeconds float64, cutOff bool) delay {
	d := overrunDelay(s, allowedSeconds)
	if cutOff {
		d.excess = max(d.excess, abandonedWaitDelay(s).excess)
	}
	return d
}

// longGaps returns a delay for every gap in w between the ascending times that exceeds the limit,
// not counting pauses. Returning only the longest gap would let a stall in it hide the others.
func longGaps(times []int64, w Span, pauses semantics.Spans, allowedSeconds float64) (delays []delay) {
	last := w.From
	for i, t := range append(slices.Clone(times), w.To) {
		if length := pauses.UncoveredTime(last, t); length > nanos(allowedSeconds) {
			paused := seconds(t - last - length)
			cutOff := i == len(times) // the last gap ends with the window, not with a success
			delays = append(delays, longWaitDelay(Span{last, t}, allowedSeconds+paused, cutOff))
		}
		last = t
	}
	return delays
}

// shortfallDelay returns the delay for a period that lacks the given fraction of its expected polls or
// operations. Stalls must cover the same fraction of the period, up to half.
func shortfallDelay(s Span, share float64) delay {
	return delay{Span: s, excess: min(int64(share*float64(s.length())), abandonedWaitDelay(s).excess)}
}

// withDelays attaches to m, one occurrence of a violation, the delays that led to it. Stalls never explain a violation
// without delays.
func (m moment) withDelays(delays ...delay) moment {
	m.delays = delays
	return m
}

// inconclusiveDelayed is like [inconclusive], and also records the delays that caused the lack of evidence.
func inconclusiveDelayed(delays []delay, code, reason string, args ...any) error {
	return &insufficient{code: code, reason: text.Sprintf(reason, args...), delays: delays}
}

// timedOutSteps returns a delay for each step that timed out and thereby ended the run.
func timedOutSteps(h *history.History) (delays []delay) {
	for i := range h.Events {
		if since, ok := number(&h.Events[i], history.DataTimedOut); ok {
			delays = append(delays, abandonedWaitDelay(Span{int64(since), h.Events[i].At}))
		}
	}
	return delays
}

// failedWaits returns the [FigureWaits] of a measurement event as delays, or nil if they are
// malformed.
func failedWaits(e *history.Event) (delays []delay) {
	var waits [][2]int64
	b, err := json.Marshal(e.Data[FigureWaits])
	if err != nil || json.Unmarshal(b, &waits) != nil {
		return nil
	}
	for _, w := range waits {
		delays = append(delays, abandonedWaitDelay(Span{w[0], w[1]}))
	}
	return delays
}

// everConverged reports whether any wait for convergence in the run succeeded.
func everConverged(h *history.History) bool {
	return slices.ContainsFunc(h.Events, func(e history.Event) bool {
		c, ok := e.Convergence()
		return ok && c.OK
	})
}

// agreedAtEnd reports whether all nodes reported the same state for each stream after the clients
// had stopped. If so, replicas that differed under load were only lagging.
func agreedAtEnd(h *history.History) bool {
	states := map[string][4]uint64{}
	for _, r := range h.Replicas {
		if r.Source != "jsz" { // only what the running nodes reported at /jsz
			continue
		}
		state := [4]uint64{r.First, r.Last, r.Msgs, r.Bytes}
		if other, ok := states[r.Target]; ok && other != state {
			return false
		}
		states[r.Target] = state
	}
	return len(states) > 0
}

// allowForStalls removes each violation whose occurrences are all explained by stalls, and marks the
// judgement inconclusive with [CodeStalled]. It does the same for a lack of evidence that stalls
// explain. Any remaining violation still fails the claim.
func (j judgement) allowForStalls(c Checker, h *history.History) judgement {
	hasDelays := func(v *violation) bool { return len(v.delays) > 0 }
	if j.whyInconclusive == nil && !slices.ContainsFunc(j.violations, hasDelays) {
		return j // nothing to explain, and decoding the stalls is slow
	}
	stalls, measured := h.Stalls()
	if !measured {
		return j
	}
	// excuse reports whether stalls explain all the delays. If they do, it also makes j inconclusive.
	excuse := func(code, reason string, delays []delay) bool {
		// At least 1 ns is required, so that a delay is never excused without any stall.
		unexplained := func(d delay) bool { return stalls.Within(d.From, d.To) < max(d.excess, 1) }
		if !slices.Contains(timingCodes, code) || len(delays) == 0 || slices.ContainsFunc(delays, unexplained) {
			return false
		}
		d := delays[0]
		j.whyInconclusive = inconclusive(CodeStalled, "The test machine stalled for %.3f s of the %.3f s after +%.3fs. "+
			"A stall of %.3f s is enough to explain this result (%s): %s", seconds(stalls.Within(d.From, d.To)),
			seconds(d.length()), seconds(d.From), seconds(d.excess), code, reason)
		return true
	}
	// Stalls may also explain why the history has too little evidence.
	var lack *insufficient
	if errors.As(j.whyInconclusive, &lack) {
		if lack.missingShare > 0 {
			lack.delays = []delay{shortfallDelay(checkedSpan(c, h), lack.missingShare)}
		}
		excuse(lack.code, lack.reason, lack.delays)
	}
	j.violations = slices.DeleteFunc(slices.Clone(j.violations), func(v *violation) bool {
		// A single occurrence without delays keeps the violation.
		return v.delayedCount == v.count && excuse(v.code, v.sentence(), v.delays)
	})
	return j
}

// checkedSpan returns the span of the checker's Window field, or the whole run if it has none. It uses reflection
// because the field is a convention among checkers, and not part of their interface.
func checkedSpan(c Checker, h *history.History) Span {
	var w Window
	if f := reflect.Indirect(reflect.ValueOf(c)).FieldByName("Window"); f.IsValid() {
		w, _ = f.Interface().(Window)
	}
	s, _ := w.Span(h) // on error the span is empty, so no stall falls within it
	return s
}
