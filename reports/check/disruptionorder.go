package check

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file checks that a stream stores each client's publishes in the order of the client's calls. It is an optional
// part of the [Disruption] checker, whose OrderOf field names the stream.
//
// If a client publishes A and then B, and the acks give A sequence 8 and B sequence 7, then A was overtaken. The check
// uses only the sequences in publish acks, and relies on operation IDs being in order of invocation. It does not
// compare different clients.

// promiseCallOrder is the guarantee that the report cites for a violation.
const promiseCallOrder = "The scenario's own limit: a stream stores a client's publishes in the order of its calls."

// ackedPublishes returns the selected clients' acked publishes to c.OrderOf in w, newest first.
func (c Disruption) ackedPublishes(h *history.History, w Span) (ops []*history.Op) {
	for op := range operations(h, c.OrderOf, history.Publish) {
		if op.Outcome == history.OK && c.inScope(op.Client, op.Invoke, w) {
			ops = append(ops, op)
		}
	}
	slices.SortFunc(ops, func(a, b *history.Op) int { return cmp.Compare(b.ID, a.ID) })
	return ops
}

// overtaken reports the publishes that were stored after a later publish of the same client.
func (c Disruption) overtaken(h *history.History, w Span) *violation {
	v := newViolation(CodeReordered, promiseCallOrder, "acked {publish|publishes} {was|were} overtaken by a later one")
	lowestLater := map[string]*history.Op{} // per client, the later publish with the lowest sequence
	for _, op := range c.ackedPublishes(h, w) {
		v.total++
		later := lowestLater[op.Client]
		if later == nil || op.Seq < later.Seq {
			lowestLater[op.Client] = op
			continue
		}
		v.add(atOps(op, later),
			"%s: %s is at sequence %d, and the later %s at %d", op.Client, op.Value, op.Seq, later.Value, later.Seq)
	}
	return v
}

// addOrder adds the number of overtaken publishes to the checker's result j. They fail the check only if c.None is set,
// which allows no disruption at all.
func (c Disruption) addOrder(j *judgement, overtaken *violation) {
	j.figures = append(j.figures, count("out_of_order", overtaken.count))
	j.passReason += " " + overtaken.sentence()
	if c.None {
		j.violations = append(j.violations, overtaken)
	}
}

// overtake corrupts h for the checker's self-test, which verifies that the checker then fails. It gives a very high
// sequence to the earliest publish whose client published again. It returns a description of the change, or "" if there
// is no such publish.
func (c Disruption) overtake(h *history.History, _ *rand.Rand) string {
	w, _ := c.Window.Span(h)
	h.Ops = slices.Clone(h.Ops) // do not modify the operations of the original history
	ops := c.ackedPublishes(h, w)
	for i, op := range slices.Backward(ops) {
		if slices.ContainsFunc(ops[:i], func(later *history.Op) bool { return later.Client == op.Client }) {
			op.Seq = math.MaxUint32
			return fmt.Sprintf("stored publish %d behind all others", op.ID)
		}
	}
	return ""
}
