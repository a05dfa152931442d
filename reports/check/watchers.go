package check

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// withRemovedRevisions judges the watchers by the revisions that are gone at the end. [Consumers] alone demands
// only what was read back, and of a bucket with a short ttl that may be nothing.
func (c Consumers) withRemovedRevisions(s *ledger.Stream, j judgement) judgement {
	if len(s.Inventories) == 0 || !slices.Contains(c.Kinds, kindWatch) {
		return j
	}
	skipped := newViolation(CodeSkipped, promiseConsumer, "revisions were skipped while %s held them", c.Target)
	stalled := newViolation(CodeBehind, promiseConsumer, "watchers of %s stopped receiving for good", c.Target)
	removed := without(s.Entries, func(e *ledger.Entry) bool {
		written := e.Op != nil && e.Op.Outcome == history.OK && !hasPrefix(e.Op.Key, reservedKeys)
		return !written || e.Present || e.Epoch > 0 || s.Lost(e)
	})
	watchers := c.arrivals(s.History, readback{}).clients[kindWatch]
	for _, client := range sortedKeys(watchers) {
		got := slices.SortedStableFunc(slices.Values(watchers[client]), func(a, b *history.Delivery) int {
			return cmp.Compare(a.Seq, b.Seq)
		})
		var unheard []*ledger.Entry // written after the last fault, and after all that the watcher received
		for _, e := range removed {
			i, received := slices.BinarySearchFunc(got, e.Seq, func(d *history.Delivery, seq uint64) int {
				return cmp.Compare(d.Seq, seq)
			})
			switch {
			case received:
			case i < len(got) && passedOver(e, got[0], got[i]):
				skipped.add(atTime(got[i].At), "watcher %s received revision %d, but not %d of key %q", client, got[i].Seq,
					e.Seq, e.Op.Key)
			case i == len(got) && !s.Troubled(semantics.Since(e.From)):
				unheard = append(unheard, e)
			}
		}
		if n := len(unheard); n > 0 && unheard[n-1].From-unheard[0].To > semantics.ConsumerStall {
			last := got[len(got)-1]
			stalled.add(atTime(last.At), "watcher %s received nothing after revision %d, although clients wrote until %.1f s",
				client, last.Seq, seconds(unheard[n-1].To))
		}
	}
	j.broken = append(j.broken, skipped, stalled)
	return j
}

// passedOver reports whether e was written while a watcher watched, and was still there when its next revision arrived.
func passedOver(e *ledger.Entry, first, next *history.Delivery) bool {
	return e.From > cmp.Or(next.Asked, first.At) && next.At < e.Kept
}
