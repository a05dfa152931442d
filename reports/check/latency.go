package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// Latency compares how long operations take in a loaded and in a calm part of the run. Operations
// that fail count too.
type Latency struct {
	Calm     Window   `json:"calm"`
	Loaded   Window   `json:"loaded"`
	Kinds    []string `json:"kinds"`             // each is judged on its own
	Targets  []string `json:"targets,omitempty"` // empty means all
	MaxRatio float64  `json:"max_ratio"`         // of the loaded 99th percentile to the calm one
	// lower calm figures count as this one, because a ratio of microseconds means nothing
	FloorMs float64 `json:"floor_ms,omitempty"`
	MinOps  int     `json:"min_ops,omitempty" sparse:"true"` // of each kind in each part; 0 means 100
}

const defaultTimedOps = 100

// Name implements Checker.
func (Latency) Name() string { return "latency" }

func (c Latency) judge(h *history.History) (judgement, error) {
	if len(c.Kinds) == 0 || c.MaxRatio <= 0 {
		return judgement{}, inconclusive(CodeBadParams, "No kind of operation is named, or no ratio.")
	}
	calm, err := c.Calm.Span(h)
	if err != nil {
		return judgement{}, err
	}
	loaded, err := c.Loaded.Span(h)
	if err != nil {
		return judgement{}, err
	}
	slow := newViolation(CodeTooSlow, promiseAvail, "{kind|kinds} of operation became slower than %g times", c.MaxRatio)
	failed := newViolation(CodeOpsFailed, promiseAvail, "{operation|operations} in the loaded part failed")
	j := judgement{violations: []*violation{failed, slow}}
	worst := 0.0
	for _, kind := range c.Kinds {
		before, _ := c.time(h, kind, calm)
		after, bad := c.time(h, kind, loaded)
		if err := tooFew(CodeTooFewOps, min(len(before), len(after)), cmp.Or(c.MinOps, defaultTimedOps),
			"operations %s were timed in the calm or the loaded part", kind); err != nil {
			return judgement{}, err
		}
		was, is := quantile(before, 0.99), quantile(after, 0.99)
		ratio := is / max(was, c.FloorMs, 1e-6)
		worst = max(worst, ratio)
		j.figures = append(j.figures, count(kind+" calm_ops", len(before)), count(kind+" loaded_ops", len(after)),
			count(kind+" not_ok", len(bad)), inMillis(kind+" calm_ms", was), inMillis(kind+" loaded_ms", is),
			Figure{Name: kind + " ratio", Value: round(ratio)})
		if ratio > c.MaxRatio {
			slow.add(atTime(loaded.From).withDelays(c.slower(h, kind, loaded, c.MaxRatio*max(was, c.FloorMs))...),
				"%s: 99 %% of the operations took up to %.3f ms, %.3f ms in the calm part", kind, is, was)
		}
		for _, op := range bad {
			failed.add(atOps(op), "%s %d by %s ended %s (%s)", op.Kind, op.ID, op.Client, op.Outcome, orDash(op.Err))
		}
	}
	j.figures = append([]Figure{{Name: "worst_ratio", Value: round(worst)}}, j.figures...)
	j.passReason = fmt.Sprintf("The 99th percentile rose to at most %.2f times the calm one, %g is allowed.", worst,
		c.MaxRatio)
	return j, nil
}

// time returns how long the operations of a kind took that were invoked in w, ascending, and those
// that failed.
func (c Latency) time(h *history.History, kind string, w Span) (ms []float64, failed []*history.Op) {
	f, end := newFilter([]string{kind}, c.Targets), h.End()
	for op := range operations(h, "") {
		if !f.has(op) || !w.Has(op.Invoke) {
			continue
		}
		ms = append(ms, float64(cmp.Or(op.Complete, end)-op.Invoke)/1e6)
		if op.Outcome != history.OK && !lostRace(op) {
			failed = append(failed, op)
		}
	}
	slices.Sort(ms)
	return ms, failed
}

// slower returns the operations of a kind that were invoked in w, and took longer than allowed.
func (c Latency) slower(h *history.History, kind string, w Span, allowedMs float64) (delays []delay) {
	f := newFilter([]string{kind}, c.Targets)
	for op := range operations(h, "") {
		if d := overrunDelay(Span{op.Invoke, op.Complete}, allowedMs/1e3); d.excess > 0 && f.has(op) && w.Has(op.Invoke) {
			delays = append(delays, d)
		}
	}
	return delays
}

// lostRace reports whether a refusal is how compare-and-set works: another client was first.
func lostRace(op *history.Op) bool {
	return op.Outcome == history.Failed && op.Err == errConflict && about(op, "", history.Update, history.Create)
}

func (c Latency) corruptions() []Corruption {
	return []Corruption{
		{"slow-down", Fail, CodeTooSlow, "an operation in the loaded part", c.slowDown},
		{"fail-one", Fail, CodeOpsFailed, "an acked operation in the loaded part", c.failOne},
	}
}

// slowDown makes the loaded operations of one kind slower than the ratio allows.
func (c Latency) slowDown(h *history.History, rng *rand.Rand) string {
	calm, _ := c.Calm.Span(h)
	loaded, _ := c.Loaded.Span(h)
	kind := c.Kinds[rng.IntN(len(c.Kinds))]
	before, _ := c.time(h, kind, calm)
	slower := int64((max(quantile(before, 0.99), c.FloorMs)*c.MaxRatio + 1) * 1e6)
	f := newFilter([]string{kind}, c.Targets)
	n := changeAll(&h.Ops, func(op *history.Op) bool { return f.has(op) && loaded.Has(op.Invoke) && op.Complete > 0 },
		func(op *history.Op) { op.Complete += slower })
	return fmt.Sprintf("made %d operations %s slower", n, kind)
}

func (c Latency) failOne(h *history.History, rng *rand.Rand) string {
	w, _ := c.Loaded.Span(h)
	f := newFilter(c.Kinds, c.Targets)
	return change(rng, &h.Ops, func(op *history.Op) bool { return f.has(op) && acked(op, "") && w.Has(op.Invoke) },
		func(op *history.Op) string {
			timeOut(op)
			return fmt.Sprintf("made operation %d of the loaded part fail", op.ID)
		})
}
