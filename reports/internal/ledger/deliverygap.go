package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file measures how long a consumer stalled. A consumer that has nothing to deliver is not
// stalled, so only the time in which some message waited for its first delivery counts.
//
// For example, a message is stored at 10s and first arrives at 25s. If other messages arrive at 12s and 22s,
// the gaps are 2s, 10s and 3s.
//
// An [Entry] is one message of a stream. The history does not show exactly when it was stored, only an interval, so a
// wait counts from the end of that interval.

// LongestGap returns the longest interval in which messages waited for their first delivery and the
// consumer delivered nothing. The length excludes times in which the clients were paused or no
// message waited.
func (c *Consumer) LongestGap() (longest Span, length int64) {
	pauses := semantics.Pauses(c.Stream.History)
	// The final forever ends the gap after the last arrival, and keeps arrivals[i] in range.
	arrivals := append(slices.Sorted(slices.Values(c.arrivals)), forever)
	var gap Span
	var waited int64
	endIndex := -1 // the index of the arrival that ends the gap
	// Cut each wait at the arrivals. Pieces that end at the same arrival belong to the same gap.
	for _, w := range c.firstDeliveryWaits().Merged() {
		for i, _ := slices.BinarySearch(arrivals, w.From); w.From < w.To; i++ {
			if i != endIndex {
				gap.From = w.From
				waited = 0
				endIndex = i
			}
			gap.To = min(w.To, arrivals[i])
			waited += pauses.UncoveredTime(w.From, gap.To)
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
		wait := span(max(e.Stored.To, c.existedFrom()), c.responses[e].arrivedAt)
		if wait.To == 0 { // it never arrived
			wait.To = c.undeliveredWaitEnd(e, overtakenAt)
		} else {
			overtakenAt = min(overtakenAt, wait.To)
		}
		// No client sees when a mirrored or sourced message is stored, so it waits from when its origin stored it.
		if e.IsCopy() && e.Origin.Stored.To < wait.From {
			wait.From = max(e.Origin.Stored.To, c.existedFrom())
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
	// Before the time KeptUntil, only work-queue or interest retention can have removed the message. The message counts
	// only if it was certainly stored, and certainly matched the consumer's filters and start position.
	if !e.SurelyStored || !c.MustSelect(e, min(e.Stored.To, e.KeptUntil)) {
		return 0
	}
	if e.Seq <= c.highestArrived && e.KeptUntil >= min(overtakenAt, c.WaitedUntil) {
		return 0 // the consumer went past it, so it was skipped or lost on its way
	}
	until := e.KeptUntil
	if e.removalReason == PerSubject && e.supersededAt != 0 { // max_msgs_per_subject may have evicted it
		until = min(e.supersededAt, e.TrimmableAt) // from then on, a newer message waits in its place
	}
	return min(until, overtakenAt, c.readUntil(), c.Configs.lastExisted())
}

// existedFrom returns the time from which the consumer certainly existed.
func (c *Consumer) existedFrom() int64 {
	// A first version without a configuration means that the consumer did not exist until first.To.
	if first := c.Configs[0]; first.config == nil && first.To < forever {
		return max(first.To, c.createdBefore)
	}
	return c.createdBefore
}

// readUntil returns when the consumer's readers stopped.
func (c *Consumer) readUntil() int64 {
	if c.OnlyTestReaders {
		return c.WaitedUntil
	}
	return cmp.Or(c.Stream.appStoppedAt, c.WaitedUntil)
}
