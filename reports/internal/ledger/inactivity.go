package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides whether the server may have been right to delete a consumer for its inactive_threshold. Without
// it, every consumer that expired would be reported as lost.
//
// For example, with a threshold of 5s, a consumer that last responded to its reader at 10s may be gone from about 15s
// on. If the reader finds it missing at 12s, and there was no fault in between, the consumer was lost.
//
// An unstable period is the time around a fault or restart. Times are nanoseconds on the history's clock.

// deleteRetryDelay is how long a node may wait before it retries the deletion of an inactive consumer.
// The wait doubles with each failure (deleteNotActive in nats-server's consumer.go).
const deleteRetryDelay = int64(time.Minute)

// longestPullPause is the longest time between two pulls of a test client that waits for messages.
const longestPullPause = int64(2 * time.Second)

// MayHaveExpired reports whether the server may have been right to delete the consumer, because it had no
// reader for its inactive_threshold.
func (c *Consumer) MayHaveExpired() bool {
	s := c.Stream
	threshold := c.lowestThreshold()
	last := Delivered{Delivery: &history.Delivery{}} // the last delivery to a test client; all times are 0 without one
	if n := len(c.Deliveries); n > 0 {
		last = c.Deliveries[n-1]
	}
	for _, e := range s.History.Events {
		foundMissing := e.Kind == history.ConsumerMissed && e.Name == s.Target+"/"+c.name
		if foundMissing && c.goneTooSoon(e, last, threshold) {
			return false
		}
	}
	if existsAtEnd := c.State != nil; existsAtEnd && c.RenewedAt > 0 {
		return true // its reader recreated it, and no disappearance came too soon
	}
	if c.deletedLate(c.WaitedUntil, threshold) {
		return true
	}
	if threshold < forever && s.unstable.HasClockFault() {
		return true // a node's clock was moved, so its idea of the idle time is unknown
	}
	lastActiveAt := max(c.createdAfter, last.Asked) // its creation, or the last pull that got a message
	return saturatingAdd(lastActiveAt, threshold) <= c.WaitedUntil
}

// lowestThreshold returns the lowest inactive_threshold that the consumer ever had, or forever.
func (c *Consumer) lowestThreshold() int64 {
	threshold := int64(forever)
	for _, v := range c.Configs.since(0) {
		threshold = min(threshold, cmp.Or(v.config.InactiveThreshold, forever))
	}
	return threshold
}

// goneTooSoon reports whether a reader found the consumer missing before it can have expired. missed is the
// reader's event, and last is the consumer's last delivery.
func (c *Consumer) goneTooSoon(missed history.Event, last Delivered, threshold int64) bool {
	respondedAt := eventTime(missed, keyLastResponse)
	activeUntil := respondedAt
	if cfg := c.Configs.Latest(); cfg.AwaitsAcks() && last.Entry != nil {
		// A pending message keeps the consumer active until the reader is done with it, its ack wait expires, or
		// the stream removes it.
		ackWait, _ := cfg.AckWaitRange()
		pendingUntil := min(eventTime(missed, keyWorkedUntil), respondedAt+ackWait, last.Entry.KeptUntil)
		activeUntil = max(activeUntil, pendingUntil)
	}
	earliestExpiry := saturatingAdd(activeUntil-semantics.ClockSlack, threshold)
	return missed.At < earliestExpiry && !c.Stream.Unstable(span(respondedAt, missed.At)) &&
		!c.deletedLate(missed.At, threshold)
}

// deletedLate reports whether an ephemeral consumer may have expired during a fault, with its
// deletion delayed until the given time. The consumer keeps serving its readers in the meantime.
func (c *Consumer) deletedLate(at, threshold int64) bool {
	return c.ephemeral() && slices.ContainsFunc(c.Stream.unstable.Spans, func(period Span) bool {
		length := period.To - period.From
		// The wait between retries doubles, so the last wait can be about as long as the period itself.
		deletedBy := saturatingAdd(period.To, saturatingAdd(length, deleteRetryDelay))
		return length >= threshold && period.From < at && at < deletedBy
	})
}

// CountReleased returns how many read-back messages a replica may lack at the given time because consumers of an
// interest stream have expired. It returns 0 if the replica cannot have every message that must stay, because a message
// that may be gone must not make up for one that is lost.
func (s *Stream) CountReleased(r history.Replica, at int64) int {
	if s.Configs.Latest().Retention != semantics.Interest {
		return 0
	}
	released, held := 0, uint64(0)
	for _, e := range s.Entries {
		switch {
		case !e.InReadBack || e.Seq > r.Last:
		case e.Seq == r.First && r.Msgs > 0: // the replica says that it has this message
			held++
		case s.mayHaveLostInterest(e, at):
			released++
		case s.AbsenceReason(e, at) != NoReason:
		case e.Seq < r.First:
			return 0
		default:
			held++
		}
	}
	if r.Msgs < held {
		return 0
	}
	return released
}

// mayHaveLostInterest reports whether an interest stream may have dropped an entry between the read-back and the given
// time. The readers stop after the read-back, so a consumer can expire while the nodes are inspected. The server then
// removes the messages that no other consumer needs.
func (s *Stream) mayHaveLostInterest(e *Entry, at int64) bool {
	if at <= max(s.Final.At, s.ReadBack.At) || s.Configs.Latest().Retention != semantics.Interest {
		return false
	}
	released := false
	for _, c := range s.Consumers {
		switch {
		case c.mayExpireAfterRun(at):
			released = released || c.MaySelect(e.Subject, since(e.Stored.From))
		case c.keepsInStream(e):
			return false
		}
	}
	return released
}

// mayExpireAfterRun reports whether a consumer that existed at the end of the run may have expired by the given time.
func (c *Consumer) mayExpireAfterRun(at int64) bool {
	if c.State == nil || c.ReadByCopy { // a mirror or source never stops reading
		return false
	}
	activeUntil := max(c.createdAfter, c.lastArrivalAt-semantics.ClockSlack)
	if c.OnlyTestReaders { // their pulls keep the consumer active even if it delivers nothing
		activeUntil = max(c.WaitedUntil, c.Stream.ReadBack.At) - longestPullPause
	}
	return saturatingAdd(activeUntil, c.lowestThreshold()) <= at
}
