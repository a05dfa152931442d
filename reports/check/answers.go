package check

import (
	"fmt"
	"math/rand/v2"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Answers demands that every answer belongs to its request: no ack of another stream, no other
// request's reply, no value of another key. Clients record such an answer as a fact, see
// [history.Op.Answer]. The outcome of the operation stays unknown, so no other checker sees it.
type Answers struct {
	MinOps int `json:"min_ops,omitempty" sparse:"true"` // fewer answered operations are Inconclusive; 0 means 1
}

// Name implements Checker.
func (Answers) Name() string { return "answers" }

func (c Answers) judge(h *history.History) (judgement, error) {
	wrong := newViolation(CodeWrongAnswer, promiseReply, "{answer|answers} {does|do} not belong to {its|their} request")
	answered := 0
	for op := range operations(h, "") {
		if op.Outcome == history.OK {
			answered++
		}
		if op.Answer != "" {
			wrong.add(atOps(op).about(About{Facts: []string{string(op.Kind)}, Object: op.Target, Quote: op.Answer}),
				"%s %d by %s (%s %s): %s", op.Kind, op.ID, op.Client, op.Target, op.Key, op.Answer)
		}
	}
	return judgement{
		figures:         []Figure{count("answered", answered)},
		violations:      []*violation{wrong},
		whyInconclusive: tooFew(CodeTooFewOps, answered, max(c.MinOps, 1), "operations were answered"),
		passReason:      text.Sprintf("{The|All} %d {answer belongs to its|answers belong to their} request.", answered),
	}, nil
}

func (c Answers) corruptions() []Corruption {
	return []Corruption{{"swap-replies", Fail, CodeWrongAnswer, "an answered operation", c.swapReplies}}
}

// swapReplies gives an operation the answer to another one, as a client records it.
func (Answers) swapReplies(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Ops, func(op *history.Op) bool { return acked(op, "") }, func(op *history.Op) string {
		op.Outcome, op.Err, op.Seq, op.Dup, op.Answer = history.Unknown, "bad-answer", 0, false, "another request's reply"
		return fmt.Sprintf("gave operation %d another request's reply", op.ID)
	})
}
