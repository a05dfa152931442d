package check

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// coreArrival is a message that reached a subscriber over one of its connections.
type coreArrival struct {
	*history.Delivery

	sent *history.Op
	span Span // of the connection
}

// corePath is the way from a sender's node to one connection of a subscriber. NATS keeps the order
// on it.
type corePath struct {
	sender, node, subscriber string
	span                     Span
}

func (a coreArrival) path() corePath { return corePath{a.sent.Client, a.sent.Node, a.Client, a.span} }

// steady yields the recorded messages that arrived in the window. It leaves out the moments around a
// change of the subscriber's connection: two nodes may each deliver a message to a client that moves.
func (c CoreDelivered) steady(h *history.History, w Span, subscribers []*subscriber) iter.Seq[coreArrival] {
	sent := map[string]*history.Op{}
	for op := range operations(h, c.Target, history.Send) {
		sent[op.Value] = op
	}
	return func(yield func(coreArrival) bool) {
		for _, s := range subscribers {
			for _, d := range s.arrivals {
				i := slices.IndexFunc(s.spans, func(on Span) bool {
					return on.From <= d.At-semantics.CoreSettles && d.At+semantics.CoreSettles <= on.To
				})
				if op := sent[d.Value]; op != nil && i >= 0 && w.Has(d.At) && !yield(coreArrival{d, op, s.spans[i]}) {
					return
				}
			}
		}
	}
}

// misdelivered finds messages that arrived twice or out of order.
func (c CoreDelivered) misdelivered(h *history.History, w Span, subscribers []*subscriber) []*violation {
	twice := newViolation(CodeTooOften, promiseCore, "core {message|messages} on %s arrived again", c.Target)
	order := newViolation(CodeOutOfOrder, promiseCoreOrder,
		"core {message|messages} on %s arrived after a later one of the same sender", c.Target)
	type receipt struct {
		corePath
		value string
	}
	seen, newest := map[receipt]bool{}, map[corePath]*history.Op{}
	for a := range c.steady(h, w, subscribers) {
		r, later := receipt{a.path(), a.Value}, newest[a.path()]
		switch {
		case seen[r]:
			twice.add(atTime(a.At), "%s received %s again", a.Client, a.Value)
		case later != nil && sentBefore(a.sent, later):
			order.add(atOps(a.sent, later), "%s received %s after %s", a.Client, a.Value, later.Value)
		}
		seen[r] = true
		if later == nil || later.Invoke < a.sent.Invoke {
			newest[a.path()] = a.sent
		}
	}
	return []*violation{twice, order}
}

const promiseCoreOrder = "NATS (core documentation, message ordering): the messages of one publisher reach each " +
	"subscriber in the order in which they were published."

// sentBefore reports whether the server had accepted a before b was sent.
func sentBefore(a, b *history.Op) bool { return a.Outcome == history.OK && a.Complete < b.Invoke }

// repeatCore delivers a message a second time.
func (c CoreDelivered) repeatCore(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	all := slices.Collect(c.steady(h, w, c.subscribers(h)))
	if len(all) == 0 {
		return ""
	}
	a := all[rng.IntN(len(all))]
	h.Deliveries = append(slices.Clone(h.Deliveries), *a.Delivery)
	return fmt.Sprintf("delivered %s to %s again", a.Value, a.Client)
}

// swapCore lets a message overtake the one that its sender sent before.
func (c CoreDelivered) swapCore(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	h.Deliveries = slices.Clone(h.Deliveries)
	var pairs [][2]coreArrival
	last := map[corePath]coreArrival{}
	for a := range c.steady(h, w, c.subscribers(h)) {
		if before, ok := last[a.path()]; ok && sentBefore(before.sent, a.sent) {
			pairs = append(pairs, [2]coreArrival{before, a})
		}
		last[a.path()] = a
	}
	if len(pairs) == 0 {
		return ""
	}
	p := pairs[rng.IntN(len(pairs))]
	p[0].Value, p[1].Value = p[1].Value, p[0].Value
	return fmt.Sprintf("delivered %s to %s before %s", p[0].Value, p[0].Client, p[1].Value)
}
