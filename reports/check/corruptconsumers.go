package check

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

func (c Consumers) corruptions() []Corruption {
	all := []Corruption{
		{"drop-delivery", Fail, CodeSkipped, "a delivery that must have happened, and a later one", c.dropDelivery},
		{"end-early", Fail, CodeBehind, "a client that must receive everything", c.endEarly},
		{"skip-revision", Fail, CodeSkipped, "a revision that was written while a watcher watched", c.skipRevision},
		{"redeliver-acked", Fail, CodeRedelivered, "a confirmed ack of a pull client", c.redeliverAcked},
		{"change-subject", Fail, CodeWrongSubject, "a delivery with a subject", c.changeSubject},
		{"swap-deliveries", Fail, CodeOutOfOrder, "a watcher that received two values", c.swapDeliveries},
		{"deliver-never-sent", Fail, CodeNeverSent, "a delivery", c.deliverNeverSent},
	}
	if c.Complete && (len(c.Kinds) == 0 || slices.Contains(c.Kinds, kindPull)) {
		all = append(all, Corruption{"never-redeliver", Fail, CodeNotRedelivered, "a delivery to a pull client",
			c.neverRedeliver})
	}
	if len(c.Clients) > 0 {
		all = append(all, Corruption{"silence-consumer", Fail, CodeSkipped, "a connected client that must receive something",
			c.silenceConsumer})
	}
	if c.MinClients > 0 {
		all = append(all, Corruption{"forget-consumer", Inconclusive, CodeTooFewClients,
			"exactly as many clients as the claim needs", c.forgetConsumer})
	}
	return all
}

// covers reports whether the check judges a delivery of one of the kinds.
func (c Consumers) covers(d *history.Delivery, kinds ...string) bool {
	return d.Target == c.Target && slices.Contains(kinds, d.Kind) &&
		(len(c.Kinds) == 0 || slices.Contains(c.Kinds, d.Kind))
}

// consumerOf names the consumer of a delivery: pull clients share one.
func consumerOf(d *history.Delivery) string {
	if d.Kind == kindPull {
		return kindPull
	}
	return d.Kind + " " + d.Client
}

// received returns the lowest and the highest sequence that each consumer received.
func (c Consumers) received(h *history.History) map[string][2]uint64 {
	ends := map[string][2]uint64{}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.covers(d, consumerKinds...) {
			was, ok := ends[consumerOf(d)]
			if !ok {
				was[0] = d.Seq
			}
			ends[consumerOf(d)] = [2]uint64{min(was[0], d.Seq), max(was[1], d.Seq)}
		}
	}
	return ends
}

// drop removes a message from the consumer that received it.
func (c Consumers) drop(h *history.History, rng *rand.Rand, fits func(d *history.Delivery) bool) string {
	i := pick(rng, h.Deliveries, fits)
	if i < 0 {
		return ""
	}
	gone := h.Deliveries[i]
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
		return d.Target == gone.Target && consumerOf(&d) == consumerOf(&gone) && d.Seq == gone.Seq
	})
	return fmt.Sprintf("removed the delivery of sequence %d to %s", gone.Seq, consumerOf(&gone))
}

// dropDelivery removes a message from the middle of what a consumer received.
func (c Consumers) dropDelivery(h *history.History, rng *rand.Rand) string {
	ends := c.received(h)
	return c.drop(h, rng, func(d *history.Delivery) bool {
		first, last := ends[consumerOf(d)][0], ends[consumerOf(d)][1]
		return d.Seq < last && (c.covers(d, kindOrdered) && d.Seq > first || c.covers(d, kindPull) && c.Complete)
	})
}

// endEarly removes the last message that a consumer received, unless that has expired since. A record without
// inventories, which is of 0.5.0 or earlier, keeps the self-test that it was judged by.
func (c Consumers) endEarly(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	left, ends := c.arrivals(h, rb).rb, c.received(h)
	return c.drop(h, rng, func(d *history.Delivery) bool {
		if _, held := left.at(d.Seq); !held && len(h.Inventories) > 0 {
			return false
		}
		first, last := ends[consumerOf(d)][0], ends[consumerOf(d)][1]
		return c.Complete && c.covers(d, consumerKinds...) && d.Seq == last && d.Seq > first
	})
}

func (c Consumers) redeliverAcked(h *history.History, rng *rand.Rand) string {
	return redeliver(h, rng, func(d *history.Delivery) bool { return c.covers(d, kindPull) })
}

// swapDeliveries swaps two consecutive deliveries of one watcher. An ordered consumer would skip a
// message too.
func (c Consumers) swapDeliveries(h *history.History, rng *rand.Rand) string {
	last, before := map[string]*history.Delivery{}, map[*history.Delivery]*history.Delivery{}
	h.Deliveries = slices.Clone(h.Deliveries)
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.covers(d, kindWatch) {
			before[d], last[d.Client] = last[d.Client], d
		}
	}
	i := pick(rng, h.Deliveries, func(d *history.Delivery) bool { return before[d] != nil })
	if i < 0 {
		return ""
	}
	a, b := &h.Deliveries[i], before[&h.Deliveries[i]]
	a.At, b.At = b.At, a.At
	*a, *b = *b, *a
	return fmt.Sprintf("swapped revisions %d and %d of watcher %s", a.Seq, b.Seq, a.Client)
}

func (c Consumers) changeSubject(h *history.History, rng *rand.Rand) string {
	sent := map[string]string{}
	for op := range operations(h, c.Target, writes...) {
		if op.Outcome != history.Failed {
			sent[op.Value] = op.Key
		}
	}
	return change(rng, &h.Deliveries, func(d *history.Delivery) bool {
		return c.covers(d, consumerKinds...) && sent[d.Value] != "" && d.Key != "" && !hasPrefix(d.Key, reservedKeys)
	}, func(d *history.Delivery) string {
		d.Key = neverSent
		return fmt.Sprintf("changed the subject of sequence %d, which %s received", d.Seq, d.Client)
	})
}

func (c Consumers) deliverNeverSent(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Deliveries, func(d *history.Delivery) bool {
		return c.covers(d, consumerKinds...) && !hasPrefix(d.Key, reservedKeys)
	}, func(d *history.Delivery) string {
		d.Value = neverSent
		return fmt.Sprintf("changed the value that %s received at sequence %d", d.Client, d.Seq)
	})
}

// silenceConsumer removes all deliveries of a client that had connected.
func (c Consumers) silenceConsumer(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	a := c.arrivals(h, rb)
	conns := a.connections(h)
	clients := sortedKeys(conns)
	i := pick(rng, clients, func(client *string) bool {
		return len(a.clients[c.Kinds[0]][*client]) > 0 && len(a.expected(c.Kinds[0], conns[*client])) > 0
	})
	if i < 0 {
		return ""
	}
	h.Deliveries = withoutDeliveries(h, clients[i], c.Target)
	return fmt.Sprintf("removed all deliveries to %s client %s", c.Kinds[0], clients[i])
}

// forgetConsumer removes a client, as if it had never connected. Pull clients share a consumer, so
// another one gets its deliveries.
func (c Consumers) forgetConsumer(h *history.History, rng *rand.Rand) string {
	var clients []string
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; c.covers(d, consumerKinds...) && !slices.Contains(clients, d.Client) {
			clients = append(clients, d.Client)
		}
	}
	if len(c.Kinds) != 1 || len(clients) != c.MinClients {
		return ""
	}
	i := rng.IntN(len(clients))
	gone, other := clients[i], clients[(i+1)%len(clients)]
	h.Conns = withoutConns(h, gone)
	if c.Kinds[0] != kindPull || gone == other {
		h.Deliveries = withoutDeliveries(h, gone, c.Target)
		return fmt.Sprintf("removed %s client %s from the record", c.Kinds[0], gone)
	}
	changeAll(&h.Deliveries, func(d *history.Delivery) bool { return d.Client == gone && d.Target == c.Target },
		func(d *history.Delivery) { d.Client = other })
	return fmt.Sprintf("moved the deliveries of pull client %s to %s", gone, other)
}

// skipRevision removes from a watcher a revision, but the last one, that was written while it
// watched.
func (c Consumers) skipRevision(h *history.History, rng *rand.Rand) string {
	rb, _ := drained(h, c.Target)
	a := c.arrivals(h, rb)
	ends := c.received(h)
	i := pick(rng, h.Deliveries, func(d *history.Delivery) bool {
		if !c.covers(d, kindWatch) || hasPrefix(d.Key, reservedKeys) {
			return false
		}
		_, held := a.rb.at(d.Seq)
		return held && a.sent[d.Value].at > a.clients[kindWatch][d.Client][0].At && d.Seq < ends[consumerOf(d)][1]
	})
	if i < 0 {
		return ""
	}
	d := h.Deliveries[i]
	h.Deliveries = slices.Delete(slices.Clone(h.Deliveries), i, i+1)
	return fmt.Sprintf("removed revision %d from watcher %s", d.Seq, d.Client)
}
