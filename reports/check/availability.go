package check

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// Availability measures the longest time without an acked operation. The times before the first and
// after the last ack of the window count too. A time in which the plan paused the clients does not.
type Availability struct {
	Window        Window   `json:"window"`
	Kinds         []string `json:"kinds,omitempty"`           // empty means all writes: publish, put, create, update
	Targets       []string `json:"targets,omitempty"`         // empty means all
	MaxGapSeconds float64  `json:"max_gap_seconds,omitempty"` // 0 means that the gap is only reported
	// an operation invoked in the window must be acked in its first seconds; 0 means no bound
	WithinSeconds float64 `json:"within_seconds,omitempty"`
	// fewer acked operations in the window are Inconclusive (none at all is Fail); 0 means 1
	MinOK int `json:"min_ok,omitempty" sparse:"true"`
}

// Name implements Checker.
func (Availability) Name() string { return "availability" }

func (c Availability) headline(r Result) Headline {
	gap, _ := r.Figure("longest_gap_s")
	if slices.Contains(c.Kinds, string(history.Call)) {
		return Headline{AppGap: gap}
	}
	return Headline{Gap: gap}
}

func (c Availability) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	f := newFilter(c.Kinds, c.Targets)
	var acks []int64      // times of completion
	var first *history.Op // the first ack of an operation that was invoked in the window
	var tried, failed, unknown int
	for op := range operations(h, "") {
		if !f.has(op) {
			continue
		}
		ok := op.Outcome == history.OK && w.Has(op.Complete)
		if ok {
			acks = append(acks, op.Complete)
		}
		if !w.Has(op.Invoke) {
			continue
		}
		tried++
		switch {
		case op.Outcome == history.Failed:
			failed++
		case op.Outcome == history.Unknown:
			unknown++
		case ok && (first == nil || op.Complete < first.Complete):
			first = op
		}
	}
	if tried == 0 {
		return judgement{}, inconclusive(CodeNoOps, "No operation was attempted in the window.")
	}
	slices.Sort(acks)
	pauses := semantics.Pauses(h)
	gap, length := longestGap(acks, w, pauses)
	j := judgement{
		figures: []Figure{secs("longest_gap_s", length), count("ok", len(acks)), count("attempts", tried),
			count("failed", failed), count("unknown", unknown), secs("longest_gap_from_s", gap.From-w.From),
			secs("window_s", w.length())},
		whyInconclusive: tooFew(CodeTooFewAcked, len(acks), max(c.MinOK, 1), "operations were acked in the window"),
		passReason: fmt.Sprintf("%s; the longest time without an ack was %.3f s.",
			text.CountOf(len(acks), tried, "{operation|operations} {was|were} acked"), seconds(length)),
	}
	none := &violation{code: CodeUnavailable, promise: promiseAvail,
		reason: text.Sprintf("None of %d {operation|operations} in %.1f s was acked.", tried, seconds(w.length()))}
	long := &violation{code: CodeGapTooLong, promise: promiseAvail,
		reason: fmt.Sprintf("No operation was acked for %.3f s, %g s are allowed.", seconds(length), c.MaxGapSeconds)}
	if paused := gap.length() - length; paused > 0 {
		long.reason += fmt.Sprintf(" That is without %.3f s in which the plan paused the clients.", seconds(paused))
	}
	late := &violation{code: CodeLate, promise: promiseAvail,
		reason: fmt.Sprintf("No operation invoked in the window was acked within %g s of its start.", c.WithinSeconds)}
	j.violations = []*violation{none, long, late}
	if first != nil {
		j.figures = append(j.figures, secs("first_ok_s", pauses.UncoveredTime(w.From, first.Complete)))
	}
	if len(acks) == 0 {
		none.add(atTime(w.From).withDelays(abandonedWaitDelay(w)), "no ack from here to %.3f s later", seconds(w.length()))
		return j, nil
	}
	if c.MaxGapSeconds > 0 && length > nanos(c.MaxGapSeconds) {
		delays := longGaps(acks, w, pauses, c.MaxGapSeconds)
		if n := c.triedDuring(h, gap); n > 0 {
			long.add(atTime(gap.From).withDelays(delays...),
				"no ack from %.3f s to %.3f s into the window, %d {attempt|attempts}",
				seconds(gap.From-w.From), seconds(gap.To-w.From), n)
		} else {
			j.whyInconclusive = inconclusiveDelayed(delays, CodeWorkloadIdle,
				"Nothing was acked for %.3f s, but no client tried either.", seconds(length))
		}
	}
	if c.WithinSeconds > 0 && (first == nil || pauses.UncoveredTime(w.From, first.Complete) > nanos(c.WithinSeconds)) {
		d := longWaitDelay(w, c.WithinSeconds, true)
		if first != nil {
			d = overrunDelay(Span{w.From, first.Complete}, c.WithinSeconds)
		}
		late.add(atTime(w.From).withDelays(d), "the first ack of such an operation did not come within %g s", c.WithinSeconds)
	}
	return j, nil
}

// triedDuring counts the operations that show that clients tried during the gap. The quick
// operation whose ack ended the gap does not.
func (c Availability) triedDuring(h *history.History, gap Span) (n int) {
	f := newFilter(c.Kinds, c.Targets)
	for op := range operations(h, "") {
		if !f.has(op) || op.Invoke > gap.To || op.Complete != 0 && op.Complete <= gap.From {
			continue
		}
		if op.Outcome != history.OK || op.Complete != gap.To || gap.To-op.Invoke > nanos(c.MaxGapSeconds) {
			n++
		}
	}
	return n
}

// longestGap returns the longest time between the ascending times, and to both ends of w. Its length
// is without the pauses.
func longestGap(times []int64, w Span, pauses semantics.Spans) (gap Span, length int64) {
	gap, last := Span{w.From, w.From}, w.From
	for _, t := range append(slices.Clone(times), w.To) {
		if t = min(max(t, w.From), w.To); pauses.UncoveredTime(last, t) > length {
			gap, length = Span{last, t}, pauses.UncoveredTime(last, t)
		}
		last = max(last, t)
	}
	return gap, length
}

func (c Availability) corruptions() []Corruption {
	all := []Corruption{{"no-acks", Fail, CodeUnavailable, "", c.noAcks}}
	if c.MaxGapSeconds > 0 {
		all = append(all, Corruption{"stretch-gap", Fail, CodeGapTooLong, "room in the window for a gap and acks beside it",
			c.stretchGap})
	}
	return all
}

// loseAcks turns the acks in w into timeouts, and returns how many there were.
func (c Availability) loseAcks(h *history.History, w Span) int {
	f := newFilter(c.Kinds, c.Targets)
	inWindow := func(op *history.Op) bool { return f.has(op) && acked(op, "") && w.Has(op.Complete) }
	return changeAll(&h.Ops, inWindow, timeOut)
}

func (c Availability) noAcks(h *history.History, _ *rand.Rand) string {
	w, _ := c.Window.Span(h)
	return fmt.Sprintf("turned all %d acks in the window into timeouts", c.loseAcks(h, w))
}

// stretchGap removes the acks of a time that is a little longer than the bound.
func (c Availability) stretchGap(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	f, long := newFilter(c.Kinds, c.Targets), nanos(c.MaxGapSeconds)+1e6
	pauses := semantics.Pauses(h)
	i := pick(rng, h.Ops, func(op *history.Op) bool {
		return w.length() >= 2*long && f.has(op) && acked(op, "") && op.Invoke >= w.From && op.Complete <= w.To-long &&
			!pauses.Overlap(semantics.Between(op.Invoke, op.Invoke+long))
	})
	if i < 0 {
		return ""
	}
	n := c.loseAcks(h, Span{h.Ops[i].Invoke, h.Ops[i].Invoke + long})
	inWindow := func(op history.Op) bool { return f.has(&op) && acked(&op, "") && w.Has(op.Complete) }
	if !slices.ContainsFunc(h.Ops, inWindow) {
		return "" // without any ack it would be another violation
	}
	return fmt.Sprintf("turned the %d acks of %.3f s into timeouts", n, seconds(long))
}
