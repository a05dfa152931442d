package model

import (
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks that a consumer announces each message that it drops because of max_deliver. Dead-letter handling
// depends on that advisory, because nothing else tells an application about the message.
//
// The server drops the message when its ack wait ends or at the next pull, and which of these applies depends on the
// release. So the rule does not predict the moment. It waits for a consumer info in which the message no longer awaits
// an ack, although no client has acked it and the stream still has it.
//
// An advisory is a core NATS message, which a fault or a reconnect may lose. It is required only if the harness was
// listening without interruption from the message's last delivery until after that info.

var advisoryMissing = &Rule{"advisory-missing",
	"A consumer publishes an advisory for each message that it drops because of max_deliver."}

// MaxDeliveriesAdvisories is the subject to which the harness must subscribe, so that the advisories can be checked.
const MaxDeliveriesAdvisories = "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>"

// An advisoryListener is the harness's subscription to [MaxDeliveriesAdvisories].
type advisoryListener struct {
	*history.Op // the Subscribe operation

	unsubscribedAt int64 // 0 unless the server confirmed the end of the subscription
	received       map[droppedMessage][]*history.Op
}

// A droppedMessage is the part of an advisory that identifies the message.
type droppedMessage struct {
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Seq      uint64 `json:"stream_seq"`
}

// findAdvisories sets m.listeners. It ignores the subscriptions of a script's steps, whose Prev is the number of the
// step, because the server may have denied them without a trace in the operation.
func (m *model) findAdvisories() {
	byID := map[uint64]*advisoryListener{}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		isListener := op.Kind == history.Subscribe && op.Key == MaxDeliveriesAdvisories && op.Prev == 0
		if isListener && op.Wire != nil && op.Outcome == history.OK {
			l := &advisoryListener{Op: op, received: map[droppedMessage][]*history.Op{}}
			byID[uint64(op.ID)] = l
			m.listeners = append(m.listeners, l)
		}
	}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		switch l := byID[op.Prev]; {
		case l == nil || op.Wire == nil:
		case op.Kind == history.Unsubscribe && op.Outcome == history.OK:
			l.unsubscribedAt = op.Invoke
		case op.Kind == history.Received:
			var dropped droppedMessage
			if json.Unmarshal([]byte(op.Wire.Data), &dropped) == nil {
				l.received[dropped] = append(l.received[dropped], op)
			}
		}
	}
}

// listenerDuring returns a listener that must have received every advisory that the consumer published during the
// span, or nil.
func (c *consumer) listenerDuring(published Span) *advisoryListener {
	// The subscription needs time to reach the consumer's node, and the advisory to reach the client.
	during := span(published.From-semantics.MaxPropagationDelay, published.To+semantics.MaxPropagationDelay)
	for _, l := range c.listeners {
		subscribed := l.Wire.Account == c.stream.account && l.Complete <= during.From && during.To <= l.unsubscribedAt
		// stayedConnected looks ReconnectLag ahead, which must not reach the client's own close after it has unsubscribed.
		connectedUntil := min(during.To, l.unsubscribedAt-semantics.ReconnectLag)
		if subscribed && !c.unstable(span(published.From, during.To)) &&
			c.stayedConnected(l.Client, during.From, connectedUntil) {
			return l
		}
	}
	return nil
}

// checkAdvisories checks that each message that the consumer has certainly dropped got its advisory.
func (c *consumer) checkAdvisories() {
	if len(c.listeners) == 0 || !c.ever((*consumerConfig).HasMaxDeliver) {
		return
	}
	for _, d := range c.deliveries {
		if all := c.deliveriesBySeq[d.seq]; d != all[len(all)-1] {
			continue
		}
		i := slices.IndexFunc(c.infos, func(info consumerInfo) bool { return c.hasDropped(d, info) })
		if i < 0 {
			continue
		}
		info := c.infos[i]
		l := c.listenerDuring(span(d.sent.From, info.answeredAt))
		if l == nil {
			continue
		}
		advisories := l.received[droppedMessage{Stream: c.stream.name, Consumer: c.name, Seq: d.seq}]
		if !c.require(advisoryMissing, len(advisories) > 0, []*history.Op{d.op, info.Op},
			"%v dropped sequence %d after %d {delivery|deliveries}, and published no advisory.", c, d.seq, d.count) {
			return
		}
		c.stream.offerForgery(Forgery{Kind: dropAdvisory, remove: advisories})
	}
}

// hasDropped reports whether info shows that the consumer has dropped a message because of max_deliver. last is the
// last delivery of that message.
func (c *consumer) hasDropped(last *delivery, info consumerInfo) bool {
	if !last.sent.Before(info.applied) || info.Delivered.ConsumerSeq < last.consumerSeq {
		return false
	}
	during := span(last.sent.From, info.answeredAt)
	exhausted := func(x *consumerConfig) bool { return x.HasMaxDeliver() && last.count >= uint64(x.MaxDeliver) }
	released := info.AckPending == 0 || info.Floor.StreamSeq >= last.seq
	// With ack_all, dropping a later message also moves the consumer past this one.
	releasedAlone := info.Config.AckPolicy == semantics.AckExplicit || info.Delivered.StreamSeq == last.seq
	if !released || !releasedAlone || !c.configs.ever(during, exhausted) || !c.mustRememberDeliveries(during) {
		return false
	}
	e := c.stream.entry(last.seq)
	if e == nil {
		return false
	}
	// An ack, a removal or a new filter releases the message too, without this advisory.
	mayBeRemoved := e.removed.From <= info.answeredAt
	return !mayBeRemoved && c.mayBeDoneSince(e, info.answeredAt) > info.answeredAt && c.proofOfExistence(during) != nil
}
