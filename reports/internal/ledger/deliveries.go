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

// Kinds of deliveries from durable consumers.
const kindPull, kindPush = "pull", "push"

// BeforeStart reports whether a delivery is of a message that predates the consumer and that its
// deliver policy excludes. Later messages are not checked, because a server that is given a start
// beyond the end of the stream may begin with the next message. The exception is an ephemeral
// consumer whose first delivery respected opt_start_seq: it must keep respecting it.
func (c *Consumer) BeforeStart(d Delivered) bool {
	s, e, cfg := c.Stream, d.Entry, c.Configs.Latest()
	if c.ephemeral() && d.Seq < cfg.StartSeq && c.Deliveries[0].Seq >= cfg.StartSeq && c.created == 0 {
		return true
	}
	if e == nil || e.To >= c.createdAfter || c.sentAfter(d) < c.predecessorUntil {
		return false
	}
	return cfg.DeliverPolicy == "new" || e.Seq < cfg.StartSeq || s.before(e.To, cfg.StartTime)
}

// sentAfter returns the earliest time at which the server can have sent a delivery.
func (c *Consumer) sentAfter(d Delivered) int64 {
	if d.Kind != kindPush {
		return d.Asked
	}
	t := d.Asked - semantics.InTransit
	for _, trouble := range slices.Backward(c.Stream.trouble.Spans) {
		if trouble.Overlaps(span(t, d.At)) { // the fault may have delayed the message
			t = min(t, trouble.From-semantics.InTransit)
		}
	}
	return max(t, 0)
}

// Allows reports whether max_deliver allows the given number of deliveries.
func Allows(c *consumerConfig, deliveries uint64) bool {
	return c.MaxDeliver <= 0 || deliveries <= uint64(c.MaxDeliver)
}

// ArrivedTooOften reports whether a message has arrived more often than max_deliver allows,
// regardless of the delivery count that the server reported. It counts only arrivals since the last
// unstable period, and counts per subscriber for a push consumer, whose subscribers may all get the
// same delivery.
func (c *Consumer) ArrivedTooOften(d Delivered) bool {
	all := c.ByEntry[d.Entry]
	if len(all) < 2 {
		return false
	}
	n, during := uint64(0), span(d.At, d.At)
	for _, o := range all {
		toOtherSubscriber := d.Kind == kindPush && o.Client != d.Client
		if o.At <= d.At && !toOtherSubscriber && !c.Stream.Troubled(span(o.At-semantics.InTransit, d.At)) {
			n, during.From = n+1, min(during.From, o.At)
		}
	}
	return c.Configs.Always(during, func(cfg *consumerConfig) bool { return !Allows(cfg, n) })
}

// AckedBefore reports whether the same consumer had confirmed an ack of the message before it sent
// the delivery.
func (c *Consumer) AckedBefore(d Delivered) bool {
	return slices.ContainsFunc(c.ByEntry[d.Entry], func(first *history.Delivery) bool {
		between := span(first.At, d.At)
		return first.Ack == history.OK && first.Said != history.SaidNak && first.Acked < c.sentAfter(d) &&
			c.Configs.Always(between, func(cfg *consumerConfig) bool { return c.durable(cfg) || !c.Stream.Troubled(between) })
	})
}

// TooEarly reports whether d redelivers a message that got no response before its ack wait expired.
func (c *Consumer) TooEarly(d Delivered) bool {
	all := c.ByEntry[d.Entry]
	return slices.ContainsFunc(all, func(first *history.Delivery) bool {
		between := span(first.Asked, d.At)
		return first.Count+1 == d.Count && first.Count > 0 && first.Kind != kindPush && first.Ack == history.Failed &&
			first.Said == "" && !c.Stream.Troubled(between) && c.Configs.Always(between, func(cfg *consumerConfig) bool {
			return d.At+semantics.ClockSlack < first.Asked+cfg.Wait(first.Count)
		})
	})
}

// Abandoned reports whether the consumer had to redeliver an entry and never did.
func (c *Consumer) Abandoned(e *Entry) bool {
	all := c.ByEntry[e]
	if len(all) == 0 || c.mayBeDone(e) || c.State == nil || e.Kept <= c.End || c.Unfinished() != "" {
		return false
	}
	last := all[len(all)-1]
	return !c.mayHaveGivenUp(last.Count, last.At) && c.Wants(e, c.End) && c.Repeats(e)
}

// mayHaveGivenUp reports whether a message may have reached max_deliver after its last arrival.
// Deliveries lost in transit count towards max_deliver. One may be lost to an expiring pull
// request, and any number in an unstable period.
func (c *Consumer) mayHaveGivenUp(count uint64, at int64) bool {
	cfg := c.Configs.Latest()
	return cfg.GivesUp() && (!Allows(cfg, count+2) || c.Stream.Troubled(since(at)))
}
