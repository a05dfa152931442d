package check

import (
	"cmp"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file implements the checker Followed. It compares the deliveries in a run's history with the
// read-back (rb), which is the stream's contents as read after the workload. followedstart.go works
// out which messages each client's filters and start position select.

// Followed checks ordered consumers on a stream whose contents do not follow from the clients'
// publishes alone, because the stream removes messages or receives them in other ways, for example
// from a source.
//
// The reference is the stream's final contents. Every client must have received each remaining
// message that its filters and start position select, exactly once and in order, and nothing that
// they exclude. Messages that the stream has removed are not required. [Consumers] is the stricter
// checker for other streams.
type Followed struct {
	Target        string `json:"target"`                                 // as in Delivery.Target
	MinClients    int    `json:"min_clients,omitempty"`                  // fewer are Inconclusive
	MinDeliveries int    `json:"min_deliveries,omitempty" sparse:"true"` // fewer are Inconclusive; 0 means 1

	Kind string `json:"kind,omitempty"` // as in Delivery.Kind; "" means "ordered"
	// Config is the consumer configuration in JetStream API JSON. It supplies the filters and the
	// start position; "" selects all messages.
	Config string `json:"config,omitempty"`
}

// FollowedTo returns the name of the event in which ordered consumers record, under the key "last",
// the stream's last sequence when they stopped. A mirror or sourcing stream may grow after that.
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
		"{delivery|deliveries} from %s {was|were} outside the filters of {its|their} ordered consumer, or before its start",
		c.Target)
	rb.items = c.expectedItems(h, rb)
	// Borrow the check of order and completeness from Consumers. arrived collects its violations:
	// differs (another value or subject), skipped (missing before a later delivery), order, and
	// behind (missing after the client's last delivery).
	arrived := Consumers{Target: c.Target, Complete: true}.arrivals(h, rb)
	sent := map[string]bool{} // the values that test clients wrote; only those can be compared
	for op := range operations(h, "") {
		sent[op.Value] = true
	}
	clients := sel.clients
	total := 0
	items := arrived.rb.items // sorted by sequence; saved because the loop overwrites the field
	for _, client := range sortedKeys(clients) {
		for _, d := range clients[client] {
			// A delivery must match the stored message in its subject (Key) and, where known, its
			// value.
			if it, held := rb.at(d.Seq); held && (otherKey(it.Key, d.Key) || sent[it.Value] && it.Value != d.Value) {
				arrived.differs.add(atTime(d.At), "%s received %q under %s at sequence %d, which holds %q under %s", client,
					d.Value, d.Key, d.Seq, it.Value, it.Key)
			}
		}
		required, unwanted := sel.expectationsFor(client, items)
		for _, d := range unwanted {
			outside.add(atTime(d.At), "%s received sequence %d under %s", client, d.Seq, d.Key)
		}
		arrived.rb.items = required // judgeOrdered demands every item in arrived.rb
		total += len(clients[client])
		arrived.judgeOrdered(client, clients[client])
	}
	// A client that received nothing is absent from the history, so it is noticed only as a
	// shortfall from MinClients. That is a failure if there are messages that a client must
	// receive even though we do not know when it started.
	const unknownClient = ""
	required, _ := sel.expectationsFor(unknownClient, items)
	if silent := c.MinClients - len(clients); silent > 0 && len(required) > 0 {
		arrived.behind.add(atTime(rb.drain.At), "%s received no message, although the stream holds %s",
			text.Count(silent, "{ordered client|ordered clients}"), text.Count(len(required), "{message|messages}"))
	}
	whyInconclusive := tooFew(CodeTooFewClients, len(clients), c.MinClients, "ordered clients received anything from %s",
		c.Target)
	if whyInconclusive == nil {
		whyInconclusive = tooFew(CodeTooFewArrived, total, max(c.MinDeliveries, 1), "deliveries from %s are in the record",
			c.Target)
	}
	j := judgement{
		figures:         []Figure{count("items", len(rb.items)), count("clients", len(clients)), count("deliveries", total)},
		violations:      []*violation{arrived.differs, outside, arrived.skipped, arrived.order, arrived.behind},
		whyInconclusive: whyInconclusive,
		passReason: text.Sprintf("%d {delivery|deliveries} from %s {is|are} in order, and {includes|include} the %s that "+
			"it still has.", total, c.Target,
			text.Count(len(rb.items), "{message|messages}")),
	}
	if c.Config != "" {
		j.passReason = text.Sprintf("%d {delivery|deliveries} from %s {is|are} in order, and {matches|match} the "+
			"consumers' filters and start position.",
			total, c.Target)
	}
	return j, nil
}

// expectedItems returns the read-back without the messages that were stored after the consumers stopped.
func (c Followed) expectedItems(h *history.History, rb readback) []history.Item {
	bound := math.Inf(1)
	for i := range h.Events {
		if last, ok := h.Events[i].Data["last"].(float64); ok && h.Events[i].Name == FollowedTo(c.Target) {
			bound = min(bound, last)
		}
	}
	return without(rb.items, func(it history.Item) bool { return float64(it.Seq) > bound })
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c Followed) corruptions() []Corruption {
	const needs = "the delivery of a message that the stream still has"
	return []Corruption{
		{Name: "drop-delivery", Verdict: Fail, Code: CodeSkipped, Needs: needs, Apply: dropOneDelivery(c.corruptibleFilter)},
		{Name: "repeat-delivery", Verdict: Fail, Code: CodeOutOfOrder, Needs: needs,
			Apply: repeatOneDelivery(c.corruptibleFilter)},
		{Name: "change-subject", Verdict: Fail, Code: CodeDelivDiffers, Needs: needs,
			Apply: editOneDelivery(c.corruptibleFilter, func(d *history.Delivery) { d.Key = neverSent })},
	}
}

// corruptibleFilter returns a predicate for the deliveries that a self-test may corrupt: deliveries of required
// messages that were stored after the consumer was created. Each client's last required message is
// excluded, because dropping it would be reported as falling behind instead of as a skip.
func (c Followed) corruptibleFilter(h *history.History) func(d *history.Delivery) bool {
	rb, _ := drained(h, c.Target)
	sel, _ := c.selection(h)
	due := map[string][]history.Item{}
	for client := range sel.clients {
		required, _ := sel.expectationsFor(client, c.expectedItems(h, rb))
		due[client] = required[:max(len(required)-1, 0)]
	}
	return func(d *history.Delivery) bool {
		_, held := slices.BinarySearchFunc(due[d.Client], d.Seq, bySeq)
		lastSeqAfterCreation := sel.starts[d.Client].after
		return held && c.covers(d) && d.Seq > lastSeqAfterCreation
	}
}

// covers reports whether d went to one of the checked consumers.
func (c Followed) covers(d *history.Delivery) bool {
	return d.Target == c.Target && d.Kind == cmp.Or(c.Kind, kindOrdered)
}
