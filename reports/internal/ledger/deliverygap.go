package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file measures how long a consumer stalled. A consumer that has nothing to deliver is not
// stalled, so only the time in which some message waited for its first delivery counts.

// LongestGap returns the longest interval in which messages waited for their first delivery and the
// consumer delivered nothing. The length excludes times in which the clients were paused or no
// message waited.
func (c *Consumer) LongestGap() (longest Span, length int64) {
	pauses := semantics.Pauses(c.Stream.History)
	arrivals := append(slices.Sorted(slices.Values(c.arrivals)), forever)
	var gap Span
	var waited int64
	endIndex := -1 // the index of the arrival that ends the gap
	for _, w := range c.firstDeliveryWaits().Merged() {
		for i, _ := slices.BinarySearch(arrivals, w.From); w.From < w.To; i++ {
			if i != endIndex {
				gap.From, waited, endIndex = w.From, 0, i
			}
			gap.To = min(w.To, arrivals[i])
			waited += pauses.Outside(w.From, gap.To)
			if waited > length {
				longest, length = gap, waited
			}
			w.From = gap.To
		}
	}
	return longest, length
}

// firstDeliveryWaits returns the interval in which each message waited for its first delivery.
func (c *Consumer) firstDeliveryWaits() (waits semantics.Spans) {
	overtakenAt := int64(forever) // when a later message arrived
	for _, e := range slices.Backward(c.Stream.Entries) {
		wait := span(max(e.To, c.existedFrom()), c.responses[e].arrived)
		if wait.To == 0 {
			wait.To = c.undeliveredWaitEnd(e, overtakenAt)
		} else {
			overtakenAt = min(overtakenAt, wait.To)
		}
		if e.Link != nil && e.Origin.To < wait.From { // no client sees when a copy is stored
			wait.From = max(e.Origin.To, c.existedFrom())
		}
		if wait.From < wait.To {
			waits = append(waits, wait)
		}
	}
	return waits
}

// undeliveredWaitEnd returns until when an entry that never arrived was waiting, or 0 if it does
// not count as waiting. overtakenAt is when a later message first arrived.
func (c *Consumer) undeliveredWaitEnd(e *Entry, overtakenAt int64) int64 {
	if !e.Sure || !c.Wants(e, min(e.To, e.Kept)) {
		return 0
	}
	if e.Seq <= c.highest && e.Kept >= min(overtakenAt, c.End) {
		return 0 // the consumer went past it, so it was skipped or lost on its way
	}
	until := e.Kept
	if e.removedBy == PerSubject && e.replacedBy != 0 {
		until = min(e.replacedBy, e.Trimmed) // from then on, a newer message waits in its place
	}
	return min(until, overtakenAt, c.readUntil(), c.Configs.lastExisted())
}

// existedFrom returns the time from which the consumer certainly existed.
func (c *Consumer) existedFrom() int64 {
	if first := c.Configs[0]; first.config == nil && first.To < forever {
		return max(first.To, c.created)
	}
	return c.created
}

// readUntil returns when the consumer's readers stopped.
func (c *Consumer) readUntil() int64 {
	if c.Read {
		return c.End
	}
	return cmp.Or(c.Stream.appStoppedAt, c.End)
}
