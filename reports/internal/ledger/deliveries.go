package ledger

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds deliveries that a consumer must not make: before its start, beyond max_deliver,
// after a confirmed ack, or before the ack wait expired. It also finds abandoned messages.
//
// Clients see when a delivery arrived, not when it was sent. A redelivery that arrives after an ack
// may have been in transit already, so that rule uses the earliest possible send time.
//
// The rules are relaxed in unstable periods, the time around a fault or restart in which a deposed leader may respond.
// A configuration update takes effect at an unknown moment, so Configs.Always requires a condition of every
// configuration that may have applied.

// Kinds of deliveries from durable consumers.
const kindPull, kindPush = "pull", "push"

// BeforeStart reports whether a delivery is of a message that predates the consumer and that its deliver policy
// excludes. Later messages are not checked, because a server that is given a start beyond the end of the stream may
// begin with the next message.
//
// Without a recorded creation, no message is known to predate the consumer. An ephemeral consumer is checked even then:
// if its first delivery respected opt_start_seq, all later deliveries must respect it too.
func (c *Consumer) BeforeStart(d Delivered) bool {
	s := c.Stream
	e := d.Entry
	cfg := c.Configs.Latest()
	creationUnrecorded := c.createdBefore == 0 // createdAfter and createdBefore bound the time of the creation
	if c.ephemeral() && d.Seq < cfg.StartSeq && c.Deliveries[0].Seq >= cfg.StartSeq && creationUnrecorded {
		return true
	}
	if e == nil || e.Stored.To >= c.createdAfter {
		return false // the message may be newer than the consumer
	}
	if c.sentAfter(d) < c.predecessorUntil {
		return false // an earlier consumer of the same name may have sent it
	}
	return cfg.DeliverPolicy == "new" || e.Seq < cfg.StartSeq || s.isBeforeWallTime(e.Stored.To, cfg.StartTime)
}

// sentAfter returns the earliest time at which the server can have sent a delivery.
func (c *Consumer) sentAfter(d Delivered) int64 {
	if d.Kind != kindPush {
		return d.Asked // when the client sent the pull request
	}
	// A push delivery has no request, so Asked is about when it arrived.
	t := d.Asked - semantics.InTransit
	for _, period := range slices.Backward(c.Stream.unstable.Spans) {
		if period.Overlaps(span(t, d.At)) { // the fault may have delayed the message
			t = min(t, period.From-semantics.InTransit)
		}
	}
	return max(t, 0)
}

// WithinMaxDeliver reports whether max_deliver allows the given number of deliveries.
func WithinMaxDeliver(c *consumerConfig, deliveries uint64) bool {
	return c.MaxDeliver <= 0 || deliveries <= uint64(c.MaxDeliver)
}

// ArrivedTooOften reports whether a message has arrived more often than max_deliver allows,
// regardless of the delivery count that the server reported. It counts only arrivals since the last
// unstable period, and counts per subscriber for a push consumer, whose subscribers may all get the
// same delivery.
func (c *Consumer) ArrivedTooOften(d Delivered) bool {
	deliveries := c.ByEntry[d.Entry]
	if len(deliveries) < 2 {
		return false
	}
	var arrivals uint64
	during := span(d.At, d.At)
	for _, other := range deliveries {
		toOtherSubscriber := d.Kind == kindPush && other.Client != d.Client
		if other.At <= d.At && !toOtherSubscriber &&
			!c.Stream.Unstable(span(other.At-semantics.InTransit, d.At)) {
			arrivals++
			during.From = min(during.From, other.At)
		}
	}
	return c.Configs.Always(during, func(cfg *consumerConfig) bool { return !WithinMaxDeliver(cfg, arrivals) })
}

// AckedBefore reports whether the same consumer had confirmed an ack of the message before it sent
// the delivery.
func (c *Consumer) AckedBefore(d Delivered) bool {
	return slices.ContainsFunc(c.ByEntry[d.Entry], func(earlier *history.Delivery) bool {
		between := span(earlier.At, d.At)
		// Ack is OK if the server confirmed the client's response, at the time Acked. Said is "nak" or "term" if that
		// response was not a plain ack.
		ackConfirmed := earlier.Ack == history.OK && earlier.Said != history.SaidNak
		// A consumer without replicated file storage may forget the ack in a fault.
		keepsState := func(cfg *consumerConfig) bool { return c.hasDurableState(cfg) || !c.Stream.Unstable(between) }
		return ackConfirmed && earlier.Acked < c.sentAfter(d) && c.Configs.Always(between, keepsState)
	})
}

// RedeliveredTooEarly reports whether d redelivers a message that got no response before its ack wait expired.
func (c *Consumer) RedeliveredTooEarly(d Delivered) bool {
	deliveries := c.ByEntry[d.Entry]
	return slices.ContainsFunc(deliveries, func(earlier *history.Delivery) bool {
		isPrevious := earlier.Count > 0 && earlier.Count+1 == d.Count
		noResponse := earlier.Ack == history.Failed && earlier.Said == "" // certainly no ack, nak or term
		// The ack wait is measured from the pull request, the earliest possible send time. A push delivery has none.
		if !isPrevious || !noResponse || earlier.Kind == kindPush {
			return false
		}
		between := span(earlier.Asked, d.At)
		withinAckWait := func(cfg *consumerConfig) bool {
			return d.At+semantics.ClockSlack < earlier.Asked+cfg.Wait(earlier.Count)
		}
		return !c.Stream.Unstable(between) && c.Configs.Always(between, withinAckWait)
	})
}

// Abandoned reports whether the consumer had to redeliver an entry and never did.
func (c *Consumer) Abandoned(e *Entry) bool {
	deliveries := c.ByEntry[e]
	if len(deliveries) == 0 || c.mayBeDone(e) {
		return false // it never arrived, or may have been acked
	}
	if c.State == nil || e.KeptUntil <= c.WaitedUntil || c.WhyUnfinished() != "" {
		return false // the consumer or the message may be gone, or the run ended too early
	}
	last := deliveries[len(deliveries)-1]
	return !c.mayHaveGivenUp(last.Count, last.At) && c.MustSelect(e, c.WaitedUntil) && c.MustRedeliver(e)
}

// mayHaveGivenUp reports whether a message may have reached max_deliver after its last arrival.
// Deliveries lost in transit count towards max_deliver. One may be lost to an expiring pull
// request, and any number in an unstable period.
func (c *Consumer) mayHaveGivenUp(count uint64, at int64) bool {
	cfg := c.Configs.Latest()
	nextToArrive := count + 2 // after one lost delivery
	return cfg.HasMaxDeliver() && (!WithinMaxDeliver(cfg, nextToArrive) || c.Stream.Unstable(since(at)))
}
