package check

import (
	"fmt"
	"math/rand/v2"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Deduplication demands that a publish which repeats a message id is recognized. It needs a
// workload that publishes acked messages again. Attempts that may be further apart than the
// deduplication window are not judged; one without an answer may take effect until the stream is
// read back.
type Deduplication struct {
	Target string `json:"target"` // the stream, as in Op.Target
	// fewer acked repetitions of acked messages are Inconclusive; 0 means 1
	MinRepeats int `json:"min_repeats,omitempty" sparse:"true"`
}

// dedupWindow is the default duplicate window of a stream.
const dedupWindow = int64(120e9)

// identity is the record of one message id.
type identity struct {
	from, to int64 // attempts that may have taken effect
	attempts int
	first    *history.Op // first ack
	places   []uint64    // in the stream
}

// Name implements Checker.
func (Deduplication) Name() string { return "deduplication" }

func (c Deduplication) judge(h *history.History) (judgement, error) {
	rb, err := drainedStream(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	twice := newViolation(CodeDuplicated, promiseDedup,
		"message {id|ids} {was|were} stored twice by %s within its window of %g s", c.Target, seconds(dedupWindow))
	missing := newViolation(CodeAckedMissing, promiseDedup,
		"{publish|publishes} {was|were} refused as {a duplicate of a message that is|duplicates of messages that are} not "+
			"in %s", c.Target)
	wrong := newViolation(CodeWrongSequence, promiseDedup,
		"{publish|publishes} {was|were} refused as {a duplicate|duplicates} of another message of %s", c.Target)
	ids := c.identities(h, rb)
	beyond := 0
	for _, id := range sortedKeys(ids) {
		x := ids[id]
		switch {
		case len(x.places) < 2:
		case x.to-x.from >= dedupWindow:
			beyond++
		default:
			twice.add(atTime(x.from),
				"%q is stored at sequences %d and %d; its %d {attempt|attempts} {was|were} made within %.3f s", id,
				x.places[0], x.places[1], x.attempts, seconds(x.to-x.from))
		}
	}
	repeats, recognized := 0, 0
	for op := range operations(h, c.Target, history.Publish) {
		if op.Outcome != history.OK {
			continue
		}
		x := ids[op.Value]
		repeat := x.first.Complete < op.Invoke && op.Complete-x.from < dedupWindow
		if repeat {
			repeats++
		}
		if op.Dup {
			recognized++
		}
		switch it, ok := rb.at(op.Seq); {
		case !op.Dup && repeat && op.Seq != x.first.Seq:
			twice.add(atOps(x.first, op), "%q was acked at sequence %d, and %.3f s later again, as a new message, at %d",
				op.Value, x.first.Seq, seconds(op.Complete-x.first.Complete), op.Seq)
		case !op.Dup || ok && it.Value == op.Value:
		case len(x.places) == 0:
			missing.add(atOps(op), "%q was refused as a duplicate of sequence %d, and is not in the stream", op.Value, op.Seq)
		default:
			wrong.add(atOps(op), "%q was refused as a duplicate of sequence %d, which holds %q; it is at %d", op.Value,
				op.Seq, it.Value, x.places[0])
		}
	}
	return judgement{
		figures: []Figure{count("ids", len(ids)), count("repeats", repeats), count("recognized", recognized),
			count("beyond_window", beyond)},
		violations: []*violation{missing, twice, wrong},
		whyInconclusive: tooFew(CodeTooFewTries, repeats, max(c.MinRepeats, 1), "publishes to %s retried an acked message",
			c.Target),
		passReason: text.Sprintf("%s retried an acked message, and %s has each of %d {id|ids} once.",
			text.Count(repeats, "{publish|publishes}"), c.Target, len(ids)),
	}, nil
}

func (c Deduplication) identities(h *history.History, rb readback) map[string]*identity {
	ids := map[string]*identity{}
	for op := range operations(h, c.Target, history.Publish) {
		if op.Outcome == history.Failed {
			continue
		}
		x, end := ids[op.Value], op.Complete
		if x == nil {
			x = &identity{from: op.Invoke}
			ids[op.Value] = x
		}
		if op.Outcome == history.Unknown {
			end = max(end, rb.drain.At)
		}
		x.attempts++
		x.from, x.to = min(x.from, op.Invoke), max(x.to, end)
		if op.Outcome == history.OK && (x.first == nil || op.Complete < x.first.Complete) {
			x.first = op
		}
	}
	for _, it := range rb.items {
		if x := ids[it.Value]; x != nil {
			x.places = append(x.places, it.Seq)
		}
	}
	return ids
}

func (c Deduplication) corruptions() []Corruption {
	const needs = "a publish that was refused as a duplicate"
	return []Corruption{
		{"store-twice", Fail, CodeDuplicated, needs, c.storeTwice},
		{"ack-as-new", Fail, CodeDuplicated, needs, c.ackAsNew},
		{"lose-repeated", Fail, CodeAckedMissing, needs, c.loseRepeated},
		{"duplicate-of-another", Fail, CodeWrongSequence, needs, c.duplicateOfAnother},
	}
}

// repeated selects the publishes that were refused as duplicates of a stored message.
func (c Deduplication) repeated(h *history.History) func(op *history.Op) bool {
	rb, _ := drained(h, c.Target)
	return func(op *history.Op) bool {
		it, ok := rb.at(op.Seq)
		return acked(op, c.Target, history.Publish) && op.Dup && ok && it.Value == op.Value
	}
}

// storeTwice stores a repeated message again.
func (c Deduplication) storeTwice(h *history.History, rng *rand.Rand) string {
	unanswered := map[string]bool{} // an attempt without an answer may have arrived after the window
	for op := range operations(h, c.Target, history.Publish) {
		unanswered[op.Value] = unanswered[op.Value] || op.Outcome == history.Unknown
	}
	repeated := c.repeated(h)
	i := pick(rng, h.Ops, func(op *history.Op) bool { return repeated(op) && !unanswered[op.Value] })
	if i < 0 {
		return ""
	}
	it := appendItem(h, c.Target, history.Item{Value: h.Ops[i].Value})
	return fmt.Sprintf("stored %q again at sequence %d", it.Value, it.Seq)
}

// ackAsNew makes the ack of a repeated publish name a new sequence.
func (c Deduplication) ackAsNew(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	ids, repeated := c.identities(h, rb), c.repeated(h)
	return change(rng, &h.Ops, func(op *history.Op) bool {
		return repeated(op) && ids[op.Value].first.Complete < op.Invoke
	}, func(op *history.Op) string {
		op.Dup, op.Seq = false, op.Seq+1
		return fmt.Sprintf("made the ack of publish %d that of a new message", op.ID)
	})
}

func (c Deduplication) loseRepeated(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Ops, c.repeated(h))
	if i < 0 {
		return ""
	}
	op := h.Ops[i]
	removeItem(h, rng, func(it *history.Item) bool { return it.Target == c.Target && it.Value == op.Value })
	return fmt.Sprintf("removed %q, of which a publish was refused as a duplicate", op.Value)
}

func (c Deduplication) duplicateOfAnother(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Ops, c.repeated(h), func(op *history.Op) string {
		op.Seq += 1 << 40
		return fmt.Sprintf("made publish %d a duplicate of sequence %d", op.ID, op.Seq)
	})
}
