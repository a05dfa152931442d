package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file measures how long a consumer stands still.

// LongestGap returns the longest time in which messages waited for their first delivery, and the consumer
// delivered nothing. Its length is without the pauses of the clients, and without the times in which nothing waited.
func (c *Consumer) LongestGap() (longest Span, length int64) {
	pauses := semantics.Pauses(c.Stream.History)
	arrivals := append(slices.Sorted(slices.Values(c.arrivals)), forever)
	var gap Span
	var waited int64
	ends := -1 // the index of the arrival that ends the gap
	for _, w := range c.waits().Merged() {
		for i, _ := slices.BinarySearch(arrivals, w.From); w.From < w.To; i++ {
			if i != ends {
				gap.From, waited, ends = w.From, 0, i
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

// waits has the time in which each message waited for its first delivery.
func (c *Consumer) waits() (all semantics.Spans) {
	passed := int64(forever) // when a later message arrived
	for _, e := range slices.Backward(c.Stream.Entries) {
		wait := span(max(e.To, c.began()), c.answers[e].arrived)
		if wait.To == 0 {
			wait.To = c.waitedInVain(e, passed)
		} else {
			passed = min(passed, wait.To)
		}
		if e.Link != nil && e.Origin.To < wait.From { // no client sees when a copy is stored
			wait.From = max(e.Origin.To, c.began())
		}
		if wait.From < wait.To {
			all = append(all, wait)
		}
	}
	return all
}

// waitedInVain returns until when an entry waited that never arrived; 0 if it did not wait.
func (c *Consumer) waitedInVain(e *Entry, passed int64) int64 {
	if !e.Sure || !c.Wants(e, min(e.To, e.Kept)) {
		return 0
	}
	if e.Seq <= c.highest && e.Kept >= min(passed, c.End) {
		return 0 // the consumer went past it, so it was skipped or lost on its way
	}
	until := e.Kept
	if e.removedBy == PerSubject && e.replaced != 0 {
		until = min(e.replaced, e.Trimmed) // from then on, a newer message waits in its place
	}
	return min(until, passed, c.readUntil(), c.Configs.lastExisted())
}

// began returns from when on the consumer certainly existed.
func (c *Consumer) began() int64 {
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
	return cmp.Or(c.Stream.appEnd, c.End)
}
