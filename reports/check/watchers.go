package check

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file extends the check of KV watchers to buckets that remove revisions, for example by a TTL. [Trimmed] calls
// it. The plain check compares what a watcher received with the read-back, the harness's read of the bucket at the end
// of the run, and so cannot notice that a watcher missed a revision that has since been removed.

// withRemovedRevisions checks KV watchers against the revisions that were removed before the end of the run, and
// returns j with the violations added.
//
// A watcher skipped a revision if a later one arrived while the bucket still had to hold it. A
// watcher stalled if it received nothing more although clients kept writing, after the last fault,
// for longer than [semantics.ConsumerStall]. Watchers that never received anything are not checked
// here.
func (c Consumers) withRemovedRevisions(s *ledger.Stream, j judgement) judgement {
	if len(s.Inventories) == 0 || !slices.Contains(c.Kinds, kindWatch) {
		return j
	}
	skipped := newViolation(CodeSkipped, promiseConsumer,
		"{revision|revisions} {was|were} skipped while %s held {it|them}", c.Target)
	stalled := newViolation(CodeBehind, promiseConsumer,
		"{watcher|watchers} of %s stopped receiving updates permanently", c.Target)
	// Keep the acknowledged client writes that were removed legitimately. The plain check covers those that are still
	// present, and a loss is not the watcher's failure. A bucket that was recreated or rolled back (Incarnation > 0)
	// reuses revision numbers. Reserved keys are the daemon's own.
	removed := without(s.Entries, func(e *ledger.Entry) bool {
		written := e.Publish != nil && e.Publish.Outcome == history.OK && !hasPrefix(e.Publish.Key, reservedKeys)
		return !written || e.InReadBack || e.Incarnation > 0 || s.Lost(e)
	})
	watchers := c.arrivals(s.History, readback{}).clients[kindWatch]
	for _, client := range sortedKeys(watchers) {
		got := slices.SortedStableFunc(slices.Values(watchers[client]), func(a, b *history.Delivery) int {
			return cmp.Compare(a.Seq, b.Seq)
		})
		var undelivered []*ledger.Entry // written after the last fault and after the watcher's last revision
		for _, e := range removed {
			i, received := slices.BinarySearchFunc(got, e.Seq, func(d *history.Delivery, seq uint64) int {
				return cmp.Compare(d.Seq, seq)
			})
			switch {
			case received:
			case i < len(got) && watcherSkipped(e, got[0], got[i]):
				skipped.add(atTime(got[i].At), "watcher %s received revision %d, but not %d of key %q", client, got[i].Seq, e.Seq,
					e.Publish.Key)
			case i == len(got) && !s.Unstable(semantics.Since(e.Stored.From)):
				undelivered = append(undelivered, e)
			}
		}
		if n := len(undelivered); n > 0 && undelivered[n-1].Stored.From-undelivered[0].Stored.To > semantics.ConsumerStall {
			last := got[len(got)-1]
			stalled.add(atTime(last.At), "watcher %s received nothing after revision %d, although clients wrote until %.1f s",
				client, last.Seq, seconds(undelivered[n-1].Stored.To))
		}
	}
	j.violations = append(j.violations, skipped, stalled)
	return j
}

// watcherSkipped reports whether e was written after the watcher started and was still stored when the
// later revision next arrived. first is the watcher's lowest revision.
func watcherSkipped(e *ledger.Entry, first, next *history.Delivery) bool {
	watchBegan := cmp.Or(next.Asked, first.At) // Asked is 0 if the start of the watch was not recorded
	return e.Stored.From > watchBegan && next.At < e.KeptUntil
}
