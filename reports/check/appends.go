package check

import (
	"fmt"
	"math/rand/v2"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Appends judges conditional publishes (Nats-Expected-Last-Sequence, Nats-Expected-Last-Msg-Id). A
// stored message must follow the message that it expected, whether it was acked or not, and no two
// acked publishes may have expected the same. Beyond that [StreamAccounting] must hold. All
// messages of the stream must be conditional, each with an id of its own.
type Appends struct {
	Target   string `json:"target"`                            // the stream, as in Op.Target
	MinAcked int    `json:"min_acked,omitempty" sparse:"true"` // fewer are Inconclusive; 0 means 1
	// FirstAsConfigured is that of [StreamAccounting].
	FirstAsConfigured bool `json:"first_as_configured,omitempty"`
	// AsConfigured is that of [StreamAccounting].
	AsConfigured bool `json:"as_configured,omitempty"`
}

// Name implements Checker.
func (Appends) Name() string { return "appends" }

func (c Appends) headline(r Result) Headline { return ackedWrites(c.Target, r, "acked_missing") }

func (c Appends) accounting() StreamAccounting {
	return StreamAccounting{Target: c.Target, MinAcked: c.MinAcked, FirstAsConfigured: c.FirstAsConfigured,
		AsConfigured: c.AsConfigured}
}

func (c Appends) judge(h *history.History) (judgement, error) {
	j, err := c.accounting().judge(h)
	if err != nil {
		return judgement{}, err
	}
	rb, err := finalContents(h, c.Target, drainedStream)
	if err != nil {
		return judgement{}, err
	}
	same := newViolation(CodeCASViolation, promiseExpect,
		"acked {publish|publishes} to %s had the same expectation as an earlier acked publish", c.Target)
	ignored := newViolation(CodeExpectation, promiseExpect,
		"{message|messages} {was|were} stored although %s did not end as {it|they} expected", c.Target)
	stored := map[string]uint64{}
	for _, it := range rb.items {
		stored[it.Value] = it.Seq
	}
	ids, first := map[string]bool{}, map[string]*history.Op{}
	for op := range operations(h, c.Target, history.Append) {
		if ids[op.Value] {
			return judgement{}, inconclusive(CodeBadRecord, "Conditional publish %d has no message id of its own.", op.ID)
		}
		ids[op.Value] = true
		seq := stored[op.Value]
		if op.Outcome == history.OK {
			seq = op.Seq
			if was := first[expectedEnd(op)]; was != nil {
				same.add(atOps(was, op), "publishes %d (of %s, acked at %d) and %d (of %s, acked at %d) both expected the "+
					"stream to end with %s", was.ID, was.Client, was.Seq, op.ID, op.Client, op.Seq, expectedEnd(op))
			} else {
				first[expectedEnd(op)] = op
			}
		}
		if end, wrong := otherEnd(rb, op, seq); seq > 0 && wrong {
			ignored.add(atOps(op), "%q, which expected the stream to end with %s, was stored at sequence %d, after %s",
				op.Value, expectedEnd(op), seq, end)
		}
	}
	j.violations = append(j.violations, same, ignored)
	j.passReason = text.Sprintf(
		"{The|All} %d {message|messages} of %s {follows|follow} the message that {it|they} expected, and no two acked "+
			"publishes expected the same.",
		max(len(rb.items), len(first)), c.Target)
	return j, nil
}

// expectedEnd describes what a conditional publish expects the stream to end with.
func expectedEnd(op *history.Op) string {
	if op.After != "" {
		return fmt.Sprintf("message %q", op.After)
	}
	return fmt.Sprintf("sequence %d", op.Prev)
}

// otherEnd returns the message before op, which is stored at seq, and whether op expected another
// one.
func otherEnd(rb readback, op *history.Op, seq uint64) (string, bool) {
	if op.After == "" {
		return fmt.Sprintf("sequence %d", seq-1), seq != op.Prev+1
	}
	it, ok := rb.at(seq - 1)
	return fmt.Sprintf("message %q", it.Value), ok && it.Value != op.After
}

func (c Appends) corruptions() []Corruption {
	return append(c.accounting().corruptions(),
		Corruption{"expect-the-same", Fail, CodeCASViolation, "an acked conditional publish", c.expectTheSame},
		Corruption{"expect-another", Fail, CodeExpectation, "an acked conditional publish", c.expectAnother(false)},
		Corruption{"expect-another-unanswered", Fail, CodeExpectation, "an acked conditional publish",
			c.expectAnother(true)})
}

// expectAnother changes the expectation of an acked publish, and perhaps removes its ack.
func (c Appends) expectAnother(unanswered bool) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		rb, _ := drained(h, c.Target)
		return change(rng, &h.Ops, func(op *history.Op) bool {
			_, held := rb.at(op.Seq) // without an ack nothing else shows its sequence
			return acked(op, c.Target, history.Append) && (held || !unanswered) &&
				(op.After == "" || op.Seq > 1) // the first message follows no other
		}, func(op *history.Op) string {
			if op.After != "" {
				op.After = neverSent
			} else {
				op.Prev += 1 << 40
			}
			if unanswered {
				timeOut(op)
			}
			return fmt.Sprintf("made publish %d expect the stream to end with %s", op.ID, expectedEnd(op))
		})
	}
}

// expectTheSame adds an acked publish with the expectation of another one.
func (c Appends) expectTheSame(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	i := pick(rng, h.Ops, func(op *history.Op) bool { return acked(op, c.Target, history.Append) })
	if i < 0 {
		return ""
	}
	op := h.Ops[i]
	op.Value, op.Invoke, op.Complete = neverSent, rb.drain.At, rb.drain.At
	op.Seq = appendItem(h, c.Target, history.Item{Seq: rb.drain.Last + 1, Key: op.Key, Value: neverSent}).Seq
	addOp(h, op)
	return fmt.Sprintf("added an acked publish that expects what publish %d expects", h.Ops[i].ID)
}
