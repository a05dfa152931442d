package planted

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file edits a recorded history as if the server had lost a message, to test that the checkers would notice such a
// loss. Each function clones the slices that it changes, so the original history stays intact.

// dropItem removes a message from the read-back, the harness's read of a stream at the end of the run. h.Items has the
// messages that were read, and h.Drains their count, which must match. target is the stream's name in the history.
func dropItem(h *history.History, target string, seq uint64) {
	i := slices.IndexFunc(h.Items, func(it history.Item) bool { return it.Target == target && it.Seq == seq })
	if i < 0 {
		return
	}
	h.Items = slices.Concat(h.Items[:i], h.Items[i+1:])
	h.Drains = slices.Clone(h.Drains)
	for i := range h.Drains {
		if h.Drains[i].Target == target {
			h.Drains[i].Items--
		}
	}
}

// dropDeliveries removes the deliveries and acks of message m for the consumers that match. h.Deliveries records the
// test clients' deliveries, and h.Traffic records the deliveries to the user's application.
func dropDeliveries(h *history.History, m messageID, match func(consumer string) bool) {
	h.Deliveries = slices.DeleteFunc(slices.Clone(h.Deliveries), func(d history.Delivery) bool {
		return messageID{d.Target, d.Seq} == m && match(consumerName(&d))
	})
	h.Traffic = slices.DeleteFunc(slices.Clone(h.Traffic), func(x *history.Traffic) bool {
		return messageID{x.Stream, x.Seq} == m && x.Consumer != "" && match(x.Consumer)
	})
}

func isRead(op *history.Op) bool { return op.Kind == history.Get || op.Kind == history.Lookup }

// dropReads makes every read of message m find nothing.
func dropReads(h *history.History, m messageID) {
	h.Ops = slices.Clone(h.Ops)
	for i := range h.Ops {
		if op := &h.Ops[i]; isRead(op) && (messageID{op.Target, op.Seq}) == m {
			op.Seq, op.Value = 0, ""
		}
	}
}
