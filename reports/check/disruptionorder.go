package check

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

const promiseCallOrder = "The scenario's own bound: a stream stores a client's publishes in the order of its calls."

// ackedPublishes returns those of the window, the last call first.
func (c Disruption) ackedPublishes(h *history.History, w Span) (ops []*history.Op) {
	for op := range operations(h, c.OrderOf, history.Publish) {
		if op.Outcome == history.OK && c.counts(op.Client, op.Invoke, w) {
			ops = append(ops, op)
		}
	}
	slices.SortFunc(ops, func(a, b *history.Op) int { return cmp.Compare(b.ID, a.ID) })
	return ops
}

// overtaken finds the publishes that are stored behind a later one of the same client.
func (c Disruption) overtaken(h *history.History, w Span) *violation {
	v := newViolation(CodeReordered, promiseCallOrder, "acked publishes were overtaken by a later one")
	foremost := map[string]*history.Op{} // of each client's later calls
	for _, op := range c.ackedPublishes(h, w) {
		v.of++
		later := foremost[op.Client]
		if later == nil || op.Seq < later.Seq {
			foremost[op.Client] = op
			continue
		}
		v.add(atOps(op, later),
			"%s: %s is at sequence %d, and the later %s at %d", op.Client, op.Value, op.Seq, later.Value, later.Seq)
	}
	return v
}

func (c Disruption) addOrder(j *judgement, overtaken *violation) {
	j.figures = append(j.figures, count("out_of_order", overtaken.count))
	j.pass += " " + overtaken.sentence()
	if c.None {
		j.broken = append(j.broken, overtaken)
	}
}

// overtake moves the first publish of the window to the end of the stream.
func (c Disruption) overtake(h *history.History, _ *rand.Rand) string {
	w, _ := c.Window.Span(h)
	h.Ops = slices.Clone(h.Ops)
	ops := c.ackedPublishes(h, w)
	for i, op := range slices.Backward(ops) {
		if slices.ContainsFunc(ops[:i], func(later *history.Op) bool { return later.Client == op.Client }) {
			op.Seq = math.MaxUint32
			return fmt.Sprintf("stored publish %d behind all others", op.ID)
		}
	}
	return ""
}
