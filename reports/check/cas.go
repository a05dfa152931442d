package check

import (
	"fmt"
	"math/rand/v2"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// CASSerialized looks for two acked conditional writes of one key that expected the same revision.
// It only counts; KVLinearizable detects more in a history that it can search. The workload must
// not delete keys.
type CASSerialized struct {
	Target string `json:"target"` // the bucket, as in Op.Target
	// fewer acked conditional writes are Inconclusive; 0 means 1
	MinAcked int `json:"min_acked,omitempty" sparse:"true"`
}

// expectation is the revision of a key that a conditional write expects.
type expectation struct {
	key  string
	prev uint64
}

// Name implements Checker.
func (CASSerialized) Name() string { return "cas-serialized" }

func (c CASSerialized) judge(h *history.History) (judgement, error) {
	same := sameExpectation(h, c.Target)
	attempts, refused := 0, 0
	keys := map[string]bool{}
	for op := range operations(h, c.Target, history.Create, history.Update) {
		attempts++
		switch op.Outcome {
		case history.Failed:
			refused++
		case history.OK:
			if op.Seq == 0 {
				return judgement{}, inconclusive(CodeBadRecord, "Write %d was acked without a revision.", op.ID)
			}
			keys[op.Key] = true
		}
	}
	return judgement{
		figures: []Figure{count("attempts", attempts), count("acked", same.total), count("refused", refused),
			count("keys", len(keys))},
		violations: []*violation{same},
		whyInconclusive: tooFew(CodeTooFewAcked, same.total, max(c.MinAcked, 1), "conditional writes to %s were acked",
			c.Target),
		passReason: text.Sprintf("{The|All} %d acked conditional {write|writes} to %s of %s expected different revisions; "+
			"%d {was|were} refused.",
			same.total, text.Count(len(keys), "{key|keys}"), c.Target, refused),
	}, nil
}

// sameExpectation finds acked conditional writes that expected the same revision of a key. At most
// one of them can have been right. Create expects revision 0.
func sameExpectation(h *history.History, bucket string) *violation {
	v := newViolation(CodeCASViolation, promiseCAS,
		"acked conditional {write|writes} to %s expected the same revision as an earlier acked one", bucket)
	first := map[expectation]*history.Op{}
	for op := range operations(h, bucket, history.Create, history.Update) {
		if op.Outcome != history.OK {
			continue
		}
		v.total++
		e := expectation{op.Key, op.Prev}
		if op.Kind == history.Create {
			e.prev = 0
		}
		switch was := first[e]; {
		case was == nil:
			first[e] = op
		case was.Seq != op.Seq || was.Value != op.Value: // else it is one write that was acked again
			v.add(atOps(was, op), "key %q: writes %d (of %s, revision %d) and %d (of %s, revision %d) were both acked and "+
				"both expected revision %d", op.Key, was.ID, was.Client, was.Seq, op.ID, op.Client, op.Seq, e.prev)
		}
	}
	return v
}

func (c CASSerialized) corruptions() []Corruption {
	return []Corruption{{"cas-twice", Fail, CodeCASViolation, "an acked conditional write", doubleCAS(c.Target)}}
}

// doubleCAS adds an acked conditional write with the expectation of another one.
func doubleCAS(bucket string) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		i := pick(rng, h.Ops, func(op *history.Op) bool { return acked(op, bucket, history.Create, history.Update) })
		if i < 0 {
			return ""
		}
		op := h.Ops[i]
		op.Value = neverSent
		for other := range operations(h, bucket) {
			op.Seq = max(op.Seq, other.Seq+1)
		}
		addOp(h, op)
		return fmt.Sprintf("added an acked write of key %q that expects revision %d, as write %d does", op.Key, op.Prev,
			h.Ops[i].ID)
	}
}
