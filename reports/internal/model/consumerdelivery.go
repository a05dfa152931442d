package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file collects a consumer's deliveries and acks, and checks each delivery: the message must
// be selected by the consumer, must not have been acked, and must not arrive too early or too
// often.
//
// The history shows when a delivery arrived, not when the server sent it. So each delivery has a
// span in which it was sent, and the rules use whichever end favors the server. For example, the
// ack wait is measured from the earliest time at which one delivery can have been sent to the
// arrival of the next.
//
// Most rules apply only over a span in which the consumer must remember its deliveries, which it need not across a
// reset, for example. An unstable period is the time around a fault or an election, in which a deposed leader may
// respond. Around an update, several configurations are possible, so a rule asks whether any of them (ever) or all of
// them (always) have a property. Each c.require call states one rule, and reports a violation if its condition is
// false.
//
// A call is a client's request, such as an ack. Its field applied is the span in which it took effect. It cannot take
// effect after effectDeadline, and all nodes know of its effect by propagatedBy.

// deliveryMeta is the metadata in a delivery's ack subject.
type deliveryMeta struct {
	count       uint64 // delivery count; 1 for the first delivery of the message
	seq         uint64 // stream sequence
	consumerSeq uint64 // consumer sequence, which counts redeliveries too
	timestamp   int64  // the message's timestamp in Unix nanoseconds
}

// parseAckSubject parses a $JS.ACK subject. ok is false for any other subject.
func parseAckSubject(subject string) (stream, consumer string, meta deliveryMeta, ok bool) {
	x := call{Op: &history.Op{Key: subject}}
	x.decodeSubject()
	const metaTokens = 5 // delivery count, stream sequence, consumer sequence, timestamp, pending count
	tokens := strings.Split(x.subjectTail, ".")
	if x.api != apiAck || len(tokens) < metaTokens {
		return "", "", meta, false
	}
	meta = deliveryMeta{
		count:       parseUint(tokens[0]),
		seq:         parseUint(tokens[1]),
		consumerSeq: parseUint(tokens[2]),
		timestamp:   int64(parseUint(tokens[3])),
	}
	return x.stream, x.consumer, meta, true
}

// A delivery is a message that a consumer sent to a client.
type delivery struct {
	history.Message
	deliveryMeta
	op   *history.Op
	sent Span // when the server sent it; To is the arrival
}

// An ack is any client response to a delivery: an ack, a nak, a term or an in-progress ack.
type ack struct {
	*call
	deliveryMeta
	delivery *delivery // nil if the history does not have the delivery
}

// settles reports whether a is an ack or a term, after which the message must not be redelivered.
func (a ack) settles() bool { return semantics.Settles(history.Said(a.Wire.Data)) }

// earliestRedelivery returns the earliest time at which a nak allows a redelivery, or forever if a
// is not a nak.
func (a ack) earliestRedelivery() int64 {
	options, nak := strings.CutPrefix(a.Wire.Data, "-NAK")
	if !nak {
		return forever
	}
	var asked struct{ Delay int64 }
	if json.Unmarshal([]byte(options), &asked) != nil {
		return a.applied.From
	}
	return a.applied.From + asked.Delay
}

// findPushDeliveries assigns the messages that subscriptions received to their push consumers.
func (m *model) findPushDeliveries() {
	subscribedAt := map[uint64]int64{}
	for i := range m.h.Ops {
		if op := &m.h.Ops[i]; op.Kind == history.Subscribe {
			subscribedAt[uint64(op.ID)] = op.Invoke
		}
	}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		if op.Kind != history.Received || op.Wire == nil {
			continue
		}
		stream, name, meta, ok := parseAckSubject(op.Wire.Reply)
		if !ok {
			continue
		}
		// The message was sent after the subscription began. In a stable period, it was also sent
		// shortly before it arrived.
		subscription, arrivedAt := op.Prev, op.Invoke
		d := &delivery{Message: op.Wire.Message, deliveryMeta: meta, op: op,
			sent: span(subscribedAt[subscription], arrivedAt)}
		d.Subject = op.Key // an operation keeps its subject in Key
		if !m.unstable(m.withReplicaLag(span(arrivedAt, arrivedAt))) {
			d.sent.From = max(d.sent.From, arrivedAt-semantics.MaxPropagationDelay)
		}
		// A stream that was deleted and created again has several incarnations. If more than one may have sent the
		// message, the consumer is ambiguous, and its deliveries prove nothing about the stream's contents.
		incarnations := m.incarnations(op.Wire.Account, stream, d.sent)
		for _, s := range incarnations {
			if c := s.consumer(name); c != nil {
				c.deliveries = append(c.deliveries, d)
				c.ambiguous = c.ambiguous || len(incarnations) > 1
			}
		}
	}
}

// findDeliveries adds the deliveries from pull requests, sorts and indexes all deliveries, and
// passes them to the stream as observations.
func (c *consumer) findDeliveries() {
	for _, x := range c.calls[apiPull] {
		for _, m := range x.Wire.Answers {
			if _, _, meta, ok := parseAckSubject(m.Reply); ok {
				d := &delivery{Message: m, deliveryMeta: meta, op: x.Op, sent: span(x.Invoke, m.At)}
				c.deliveries = append(c.deliveries, d)
			}
		}
	}
	slices.SortStableFunc(c.deliveries, func(a, b *delivery) int { return cmp.Compare(a.sent.To, b.sent.To) })
	c.deliveriesBySeq = map[uint64][]*delivery{}
	for _, d := range c.deliveries {
		c.deliveriesBySeq[d.seq] = append(c.deliveriesBySeq[d.seq], d)
		if !c.ambiguous {
			// The consumer may have read the message from a replica that lags by up to MaxPropagationDelay. A headers_only
			// consumer replaces the payload by the header Nats-Msg-Size.
			during := span(d.sent.From-semantics.MaxPropagationDelay, d.sent.To)
			c.stream.observe(observation{Message: d.Message, seq: d.seq, op: d.op, during: during, timestamp: d.timestamp,
				upToDate: !c.unstable(during), noPayload: d.Get("Nats-Msg-Size") != ""})
		}
	}
}

// findAcks indexes the consumer's acks, and links each to its delivery.
func (c *consumer) findAcks() {
	c.acks = map[uint64][]ack{}
	for _, x := range c.calls[apiAck] {
		subject := x.Key
		_, _, meta, _ := parseAckSubject(subject)
		a := ack{call: x, deliveryMeta: meta}
		if i := slices.IndexFunc(c.deliveriesBySeq[meta.seq], func(d *delivery) bool { return d.Reply == subject }); i >= 0 {
			a.delivery = c.deliveriesBySeq[meta.seq][i]
		}
		c.acks[meta.seq] = append(c.acks[meta.seq], a)
		if n := len(c.advancingAcks); a.settles() && (n == 0 || c.advancingAcks[n-1].seq < a.seq) {
			c.advancingAcks = append(c.advancingAcks, a)
		}
	}
}

// confirmedAck returns an ack or term that covers seq, that the server confirmed before the span,
// and that the consumer must still remember at the end of the span. It returns nil if there is
// none.
func (c *consumer) confirmedAck(seq uint64, at Span) *call {
	acks := c.acks[seq]
	cumulative := func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckAll }
	if c.configs.ever(at, cumulative) {
		alwaysCumulative := c.configs.always(at, cumulative) // another creation may have another policy
		// Only acks that advance the floor count. The server confirms an ack below the floor
		// immediately, even if the floor is not yet committed.
		covers := func(a ack) bool { return a.seq == seq || a.seq > seq && alwaysCumulative }
		acks = slices.DeleteFunc(slices.Clone(c.advancingAcks), func(a ack) bool { return !covers(a) })
	}
	for _, a := range acks {
		settledBefore := a.settles() && a.applied.Before(at)
		if settledBefore && a.delivery != nil && c.mustRememberDeliveries(span(a.delivery.sent.From, at.To)) {
			return a.call
		}
	}
	return nil
}

// checkDeliveries checks every delivery, and that no consumer sequence is used for two different
// deliveries.
func (c *consumer) checkDeliveries() {
	byConsumerSeq := map[uint64]*delivery{}
	var unacked []*delivery
	for _, d := range c.deliveries {
		c.checkSelection(d)
		c.checkRedelivery(d)
		c.checkPause(d)
		unacked = c.checkMaxAckPending(d, unacked)
		o := byConsumerSeq[d.consumerSeq]
		if o != nil && c.mustRememberDeliveries(span(min(o.sent.From, d.sent.From), d.sent.To)) {
			c.require(consumerRewound.as("sequence-twice"), o.deliveryMeta == d.deliveryMeta, []*history.Op{o.op, d.op},
				"%v used its sequence %d twice, for the stream's sequences %d and %d.", c, d.consumerSeq, o.seq, d.seq)
		}
		byConsumerSeq[d.consumerSeq] = d
	}
}

// checkSelection checks d against the consumer's filters, start position and headers_only setting.
func (c *consumer) checkSelection(d *delivery) {
	e := c.stream.entry(d.seq)
	evidence := []*history.Op{d.op}
	if e == nil || c.ambiguous {
		return
	}
	// Any filter since the message was stored counts, because a message that was selected once is
	// redelivered even after the filters have changed.
	during := span(min(e.stored.From, d.sent.From), d.sent.To)
	c.require(notSelected.as("outside-filter"), c.maySelect(e, during), evidence,
		"%v delivered sequence %d (%s), which is outside its filters or before its start.", c, d.seq, d.Subject)
	headersOnly := d.Get("Nats-Msg-Size") != "" && d.Data == ""
	asConfigured := c.configs.ever(d.sent, func(x *consumerConfig) bool { return x.HeadersOnly == headersOnly })
	storedWithSizeHeader := e.Get("Nats-Msg-Size") != "" // the header then says nothing about the consumer
	c.require(notSelected.as("headers-only"), asConfigured || storedWithSizeHeader, evidence,
		"%v did not keep to headers_only with sequence %d.", c, d.seq)
}

// replayDelayHint returns a sentence to append to the violation if the ack may have arrived while the replay policy
// "original" was already delaying delivery d. Otherwise it returns the zero fact.
func (c *consumer) replayDelayHint(d *delivery, acked *call) fact {
	if acked == nil || !c.always((*consumerConfig).ReplaysOriginal) || c.unstable(span(acked.Invoke, d.sent.To)) {
		return fact{}
	}
	for _, prev := range c.deliveries {
		replayDelay := d.timestamp - prev.timestamp // the policy repeats the messages' original spacing
		if prev.consumerSeq+1 == d.consumerSeq && d.sent.From-replayDelay <= acked.applied.To {
			return fact{"held-back", " It was holding the message back by then."}
		}
	}
	return fact{}
}

// checkRedelivery checks that d does not follow a confirmed ack, come before the ack wait has
// expired, or exceed max_deliver.
func (c *consumer) checkRedelivery(d *delivery) {
	if !c.always((*consumerConfig).AwaitsAcks) {
		return
	}
	acked := c.confirmedAck(d.seq, d.sent)
	c.require(ackedRedelivered, acked == nil, append(ops(acked), d.op),
		"%v delivered sequence %d again, after it had confirmed its ack.%s", c, d.seq, c.replayDelayHint(d, acked))

	var earlier []*delivery // the deliveries of the same message that the consumer must still remember
	for _, o := range c.deliveriesBySeq[d.seq] {
		precedes := o.consumerSeq < d.consumerSeq && o.sent.To <= d.sent.To
		if precedes && c.mustRememberDeliveries(span(o.sent.From, d.sent.To)) {
			earlier = append(earlier, o)
		}
	}
	for _, o := range earlier {
		isPrevious := o.count > 0 && o.count+1 == d.count
		if isPrevious && !c.unstable(span(o.sent.From, d.sent.To)) {
			c.checkAckWait(o, d)
		}
	}
	c.checkMaxDeliver(d, earlier)
}

// checkMaxDeliver checks that d, which follows the earlier deliveries of its message, does not exceed max_deliver.
func (c *consumer) checkMaxDeliver(d *delivery, earlier []*delivery) {
	// Count the deliveries that clients saw, in case the server's own count is too low.
	consumerSeqs := map[uint64]bool{d.consumerSeq: true}
	from := d.sent.From
	for _, o := range earlier {
		consumerSeqs[o.consumerSeq] = true
		from = min(from, o.sent.From)
	}
	n := max(len(consumerSeqs), int(d.count))
	if during := span(from, d.sent.To); c.configs.always(during, (*consumerConfig).HasMaxDeliver) {
		withinLimit := c.configs.ever(during, func(x *consumerConfig) bool { return n <= x.MaxDeliver })
		c.require(deliveredTooOften, withinLimit, []*history.Op{d.op},
			"%v delivered sequence %d %d {time|times}, more than its max_deliver.", c, d.seq, n)
	}
}

// checkAckWait checks that redelivery d did not arrive before the ack wait or backoff of the
// previous delivery had expired, unless a nak asked for that.
func (c *consumer) checkAckWait(prev, d *delivery) {
	due := int64(forever)
	for _, x := range c.configs.during(span(prev.sent.From, d.sent.To)) {
		due = min(due, prev.sent.From+x.Wait(prev.count))
	}
	for _, a := range c.acks[d.seq] {
		if a.effectDeadline >= prev.sent.From { // the server may have processed this nak after it sent prev
			due = min(due, a.earliestRedelivery())
		}
	}
	c.require(deliveredTooSoon.as("ack-wait"), d.sent.To >= due-clockSlack, []*history.Op{prev.op, d.op},
		"%v delivered sequence %d again %d ms before its wait for the ack was over.", c, d.seq, (due-d.sent.To)/1e6)
}

// effectivePause returns the pause request that determined whether the consumer was paused when it sent d, or nil. That
// is known only if the last request before d certainly came after all others, and had reached every node.
func (c *consumer) effectivePause(d *delivery) *call {
	var last *call
	var earlierEffectBy int64 // by then, all pause requests before last had taken effect
	for _, x := range c.calls[apiPause] {
		if x.applied.From > d.sent.To {
			break
		}
		if last != nil {
			earlierEffectBy = max(earlierEffectBy, last.effectDeadline)
		}
		last = x
	}
	if last == nil || earlierEffectBy >= last.applied.From || last.propagatedBy >= d.sent.From {
		return nil
	}
	return last
}

// checkPause checks that d was not sent while the consumer was paused.
func (c *consumer) checkPause(d *delivery) {
	pause := c.effectivePause(d)
	if pause == nil {
		return
	}
	state, ok := decodeResponse[struct {
		Remaining int64 `json:"pause_remaining"`
	}](pause)
	if between := span(pause.applied.From, d.sent.To); ok && !c.unstable(between) && c.mustKeepState(between) {
		c.require(deliveredTooSoon.as("paused"), d.sent.To >= pause.applied.From+state.Remaining-clockSlack,
			[]*history.Op{pause.Op, d.op}, "%v delivered sequence %d while it was paused.", c, d.seq)
	}
}

// checkMaxAckPending checks that a first delivery does not exceed max_ack_pending. unacked holds
// the first deliveries that were certainly unacknowledged at the previous call. It returns the
// updated list.
func (c *consumer) checkMaxAckPending(d *delivery, unacked []*delivery) []*delivery {
	limited := func(x *consumerConfig) bool { return x.MaxAckPending > 0 }
	// With max_deliver, the server may stop counting a message as pending although nobody has acked it.
	if d.count != 1 || !c.configs.always(d.sent, limited) || c.ever((*consumerConfig).HasMaxDeliver) {
		return unacked
	}
	unacked = slices.DeleteFunc(unacked, func(o *delivery) bool {
		e := c.stream.entry(o.seq)
		if e == nil || o.seq >= d.seq { // an unknown message, or not an earlier one
			return true
		}
		mayBeSettled := min(e.removed.From, c.mayBeDoneSince(e, d.sent.To)) <= d.sent.To
		return mayBeSettled || !c.mustRememberDeliveries(span(min(o.sent.From, d.sent.From), d.sent.To))
	})
	hasRoom := c.configs.ever(d.sent, func(x *consumerConfig) bool { return len(unacked) < x.MaxAckPending })
	c.require(deliveredTooSoon.as("max-ack-pending"), hasRoom, []*history.Op{d.op},
		"%v delivered sequence %d with %d {message|messages} unacknowledged, beyond its max_ack_pending.", c, d.seq,
		len(unacked))
	return append(unacked, d)
}
