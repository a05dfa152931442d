package check

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Preconditions tells whether the run did enough to be judged. It never fails: a run that did too
// little proves nothing against the cluster.
type Preconditions struct {
	MinOps int `json:"min_ops,omitempty" sparse:"true"` // in the whole record; 0 means 1, and -1 none
	// OK operations that returned before the first fault was decided
	MinBefore int      `json:"min_before,omitempty" sparse:"true"`
	MinDuring int      `json:"min_during,omitempty" sparse:"true"` // operations invoked while a fault was active
	MinAfter  int      `json:"min_after,omitempty" sparse:"true"`  // OK operations invoked after the last fault was healed
	Targets   []string `json:"targets,omitempty"`                  // whose operations count; empty means all
	Marks     []string `json:"marks,omitempty"`                    // that the record must have
	Drained   []string `json:"drained,omitempty"`                  // targets with a complete drain
	Accepted  bool     `json:"accepted,omitempty"`                 // the record has no [history.Refusal]
}

// Name implements Checker.
func (Preconditions) Name() string { return "preconditions" }

func (c Preconditions) judge(h *history.History) (judgement, error) {
	t := c.tally(h)
	whyInconclusive := cmp.Or(
		c.refusal(h),
		tooFew(CodeTooFewOps, t.ops, cmp.Or(c.MinOps, 1), "operations are in the record"),
		tooFew(CodeTooFewBefore, t.before, c.MinBefore, "operations were acked before the first fault"),
		tooFew(CodeTooFewDuring, t.during, c.MinDuring, "operations were invoked while a fault was active"),
		tooFew(CodeTooFewAfter, t.after, c.MinAfter, "operations were acked after the last fault was healed"))
	for _, m := range c.Marks {
		if _, ok := h.Mark(m); !ok {
			whyInconclusive = cmp.Or(whyInconclusive,
				inconclusiveDelayed(timedOutSteps(h), CodeNoMark, "The run did not reach the mark %q.", m))
		}
	}
	for _, target := range c.Drained {
		_, err := drained(h, target)
		whyInconclusive = cmp.Or(whyInconclusive, err)
	}
	return judgement{
		figures: []Figure{count("ops", t.ops), count("during", t.during), count("after", t.after),
			count("before", t.before), count("ok", t.ok), count("faults", t.faults)},
		whyInconclusive: whyInconclusive,
		passReason: text.Sprintf("The record has %d {operation|operations} (%d before, %d during and %d after %s), %s and "+
			"%s.", t.ops,
			t.before, t.during, t.after, text.Count(t.faults, "{fault|faults}"), text.Count(len(c.Marks), "{mark|marks}"),
			text.Count(len(c.Drained), "{complete read-back|complete read-backs}")),
	}, nil
}

// codeCallRefused is Inconclusive: what the test could not do proves nothing.
const codeCallRefused = "call-refused"

// refusal quotes the first few answers that differ.
func (c Preconditions) refusal(h *history.History) error {
	const most = 3
	if !c.Accepted {
		return nil
	}
	var answers, sentences []string
	for _, r := range history.Refusals(h) {
		if len(answers) < most && !slices.Contains(answers, r.Answer) {
			answers = append(answers, r.Answer)
			sentences = append(sentences, fmt.Sprintf("The server refused the test client %s (%s): %s.", r.Client,
				strings.TrimPrefix(r.Target+": "+r.Call, ": "), r.Answer))
		}
	}
	if len(sentences) == 0 {
		return nil
	}
	return inconclusive(codeCallRefused, "%s Change that setting, or the load.", strings.Join(sentences, " "))
}

type tally struct{ ops, ok, before, during, after, faults int }

func (c Preconditions) tally(h *history.History) tally {
	runs := faultRuns(h)
	t := tally{faults: len(runs)}
	first, last := int64(math.MaxInt64), int64(math.MaxInt64) // injection, and end
	var inForce []Span
	for i, f := range runs {
		if i == 0 {
			last = 0
		}
		if f.decided != nil {
			first = min(first, f.decided.At)
		}
		if f.action && f.inForce != nil { // it is over once it is done
			last = max(last, f.inForce.At)
			inForce = append(inForce, Span{cmp.Or(f.decided, f.inForce).At, f.inForce.At})
			continue
		}
		if f.inForce != nil {
			s := Span{f.inForce.At, math.MaxInt64}
			if f.healing != nil {
				s.To = f.healing.At
			}
			inForce = append(inForce, s)
		}
		if f.healed == nil {
			last = math.MaxInt64
		} else {
			last = max(last, f.healed.At)
		}
	}
	for op := range operations(h, "") {
		if len(c.Targets) > 0 && !slices.Contains(c.Targets, op.Target) {
			continue
		}
		t.ops++
		if slices.ContainsFunc(inForce, func(s Span) bool { return s.Has(op.Invoke) }) {
			t.during++
		}
		if op.Outcome != history.OK {
			continue
		}
		t.ok++
		if t.faults > 0 && op.Complete < first {
			t.before++
		}
		if op.Invoke > last {
			t.after++
		}
	}
	return t
}

func (c Preconditions) corruptions() []Corruption {
	var all []Corruption
	if len(c.Marks) > 0 {
		all = append(all, Corruption{"drop-mark", Inconclusive, CodeNoMark, "", c.dropMark})
	}
	if len(c.Drained) > 0 {
		all = append(all, Corruption{"drop-drain", Inconclusive, CodeNoDrain, "", c.dropDrain})
	}
	if c.MinAfter > 0 {
		all = append(all, Corruption{"drop-after", Inconclusive, CodeTooFewAfter, "", c.dropAfter})
	}
	return all
}

// dropMark removes a required mark.
func (c Preconditions) dropMark(h *history.History, rng *rand.Rand) string {
	name := c.Marks[rng.IntN(len(c.Marks))]
	h.Events = without(h.Events, func(e history.Event) bool { return e.Kind == "mark" && e.Name == name })
	return fmt.Sprintf("removed the mark %q", name)
}

// dropDrain removes the drain of a target.
func (c Preconditions) dropDrain(h *history.History, rng *rand.Rand) string {
	target := c.Drained[rng.IntN(len(c.Drained))]
	h.Drains = without(h.Drains, func(d history.Drain) bool { return d.Target == target })
	return fmt.Sprintf("removed the drain of %s", target)
}

// dropAfter removes the successes after the faults.
func (c Preconditions) dropAfter(h *history.History, _ *rand.Rand) string {
	var end int64
	for _, f := range faultRuns(h) {
		if f.healed != nil {
			end = max(end, f.healed.At)
		} else if f.action && f.inForce != nil {
			end = max(end, f.inForce.At)
		}
	}
	n := changeAll(&h.Ops, func(op *history.Op) bool { return acked(op, "") && op.Complete >= end }, timeOut)
	return fmt.Sprintf("turned the %d acks after the last fault into timeouts", n)
}
