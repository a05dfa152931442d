package planted

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

func dropItem(h *history.History, target string, seq uint64) {
	i := slices.IndexFunc(h.Items, func(it history.Item) bool { return it.Target == target && it.Seq == seq })
	if i < 0 {
		return
	}
	h.Items, h.Drains = slices.Concat(h.Items[:i], h.Items[i+1:]), slices.Clone(h.Drains)
	for i := range h.Drains {
		if h.Drains[i].Target == target {
			h.Drains[i].Items--
		}
	}
}

// dropDeliveries removes those of a message by some consumers, with their acks.
func dropDeliveries(h *history.History, m place, by func(consumer string) bool) {
	h.Deliveries = slices.DeleteFunc(slices.Clone(h.Deliveries), func(d history.Delivery) bool {
		return place{d.Target, d.Seq} == m && by(nameOf(&d))
	})
	h.Traffic = slices.DeleteFunc(slices.Clone(h.Traffic), func(x *history.Traffic) bool {
		return place{x.Stream, x.Seq} == m && x.Consumer != "" && by(x.Consumer)
	})
}

func isRead(op *history.Op) bool { return op.Kind == history.Get || op.Kind == history.Lookup }

// dropReads lets the reads of a message find nothing.
func dropReads(h *history.History, m place) {
	h.Ops = slices.Clone(h.Ops)
	for i := range h.Ops {
		if op := &h.Ops[i]; isRead(op) && (place{op.Target, op.Seq}) == m {
			op.Seq, op.Value = 0, ""
		}
	}
}
