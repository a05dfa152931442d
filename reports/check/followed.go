package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// Followed judges ordered consumers of a stream that removes messages, or gets some that no client
// sent to it under their subject. It compares deliveries only with what the stream holds at the end:
// every such message must have come to every client, once and in order. [Consumers] demands more of
// other streams.
type Followed struct {
	Target        string `json:"target"`                                 // as in Delivery.Target
	MinClients    int    `json:"min_clients,omitempty"`                  // that received something
	MinDeliveries int    `json:"min_deliveries,omitempty" sparse:"true"` // fewer are Inconclusive; 0 means 1

	Kind string `json:"kind,omitempty"` // as in Delivery.Kind; "" means "ordered"
	// Config has the filters and the start of the consumers, as JSON of the JetStream API; "" for none.
	Config string `json:"config,omitempty"`
}

// FollowedTo names the note in which ordered consumers record, as "last", the sequence that their
// stream had reached when they ended. A copy may grow after that.
func FollowedTo(stream string) string { return "followed " + stream }

// Name implements Checker.
func (Followed) Name() string { return "followed" }

func (c Followed) judge(h *history.History) (judgement, error) {
	rb, err := drainedStream(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	sel, err := c.selection(h)
	if err != nil {
		return judgement{}, err
	}
	outside := newViolation(CodeOutsideFilter, promiseFilter,
		"deliveries from %s were outside the filters of their ordered consumer, or before its start", c.Target)
	rb.items = c.due(h, rb)
	a := Consumers{Target: c.Target, Complete: true}.arrivals(h, rb)
	sent := map[string]bool{}
	for op := range operations(h, "") {
		sent[op.Value] = true
	}
	clients, total, items := sel.clients, 0, a.rb.items
	for _, client := range sortedKeys(clients) {
		for _, d := range clients[client] {
			if it, held := rb.at(d.Seq); held && (otherKey(it.Key, d.Key) || sent[it.Value] && it.Value != d.Value) {
				a.differs.add(atTime(d.At), "%s received %q under %s at sequence %d, which holds %q under %s", client, d.Value,
					d.Key, d.Seq, it.Value, it.Key)
			}
		}
		owed, unwanted := sel.of(client, items)
		for _, d := range unwanted {
			outside.add(atTime(d.At), "%s received sequence %d under %s", client, d.Seq, d.Key)
		}
		a.rb.items, total = owed, total+len(clients[client])
		a.judgeOrdered(client, clients[client])
	}
	owed, _ := sel.of("", items)
	if silent := c.MinClients - len(clients); silent > 0 && len(owed) > 0 {
		a.behind.add(atTime(rb.drain.At), "%d ordered clients received none of %d messages", silent, len(owed))
	}
	j := judgement{
		figures: []Figure{count("items", len(rb.items)), count("clients", len(clients)), count("deliveries", total)},
		broken:  []*violation{a.differs, outside, a.skipped, a.order, a.behind},
		doubt: cmp.Or(
			tooFew(CodeTooFewClients, len(clients), c.MinClients, "ordered clients received anything from %s", c.Target),
			tooFew(CodeTooFewArrived, total, max(c.MinDeliveries, 1), "deliveries from %s are in the record", c.Target)),
		pass: fmt.Sprintf("%d deliveries from %s are in order, and include the %d messages that it still has.", total,
			c.Target, len(rb.items)),
	}
	if c.Config != "" {
		j.pass = fmt.Sprintf("%d deliveries from %s are in order, and are those that filters and start select.", total,
			c.Target)
	}
	return j, nil
}

// due returns the messages that the stream had when the consumers ended.
func (c Followed) due(h *history.History, rb readback) []history.Item {
	bound := math.Inf(1)
	for i := range h.Events {
		if last, ok := h.Events[i].Data["last"].(float64); ok && h.Events[i].Name == FollowedTo(c.Target) {
			bound = min(bound, last)
		}
	}
	return without(rb.items, func(it history.Item) bool { return float64(it.Seq) > bound })
}

func (c Followed) corruptions() []Corruption {
	const needs = "the delivery of a message that the stream still has"
	return []Corruption{
		{"drop-delivery", Fail, CodeSkipped, needs, copies(c.held, 0, nil)},
		{"repeat-delivery", Fail, CodeOutOfOrder, needs, copies(c.held, 2, nil)},
		{"change-subject", Fail, CodeDelivDiffers, needs, copies(c.held, 1, func(d *history.Delivery) { d.Key = neverSent })},
	}
}

// held selects the deliveries of the messages that are due, but for the last one of each client.
func (c Followed) held(h *history.History) func(d *history.Delivery) bool {
	rb, _ := drained(h, c.Target)
	sel, _ := c.selection(h)
	due := map[string][]history.Item{}
	for client := range sel.clients {
		owed, _ := sel.of(client, c.due(h, rb))
		due[client] = owed[:max(len(owed)-1, 0)]
	}
	return func(d *history.Delivery) bool {
		_, held := slices.BinarySearchFunc(due[d.Client], d.Seq, bySeq)
		return held && c.covers(d) && d.Seq > sel.starts[d.Client].after
	}
}

func (c Followed) covers(d *history.Delivery) bool {
	return d.Target == c.Target && d.Kind == cmp.Or(c.Kind, kindOrdered)
}
