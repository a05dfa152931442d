package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// receipt is what the ack subject of a delivery says.
type receipt struct {
	count  uint64 // 1 for the first delivery of the message
	seq    uint64 // of the stream
	number uint64 // the consumer's sequence, which counts all deliveries
	time   int64  // the message's timestamp
}

// parseAck reads an ack subject.
func parseAck(subject string) (stream, consumer string, r receipt, ok bool) {
	x := call{Op: &history.Op{Key: subject}}
	x.decodeSubject()
	t := strings.Split(x.rest, ".")
	if x.api != apiAck || len(t) < 5 {
		return "", "", r, false
	}
	return x.stream, x.consumer, receipt{number(t[0]), number(t[1]), number(t[2]), int64(number(t[3]))}, true
}

// delivery is a message that a consumer sent to a client.
type delivery struct {
	history.Message
	receipt
	op   *history.Op
	sent Span
}

// ack is any answer of a client to a delivery.
type ack struct {
	*call
	receipt
	to *delivery // nil if the record does not have it
}

// settles reports whether the consumer is to deliver the message no more.
func (a ack) settles() bool { return semantics.Settles(history.Said(a.Wire.Data)) }

// redelivery returns the earliest time for which a nak asks.
func (a ack) redelivery() int64 {
	options, nak := strings.CutPrefix(a.Wire.Data, "-NAK")
	if !nak {
		return forever
	}
	var asked struct{ Delay int64 }
	if json.Unmarshal([]byte(options), &asked) != nil {
		return a.From
	}
	return a.From + asked.Delay
}

// findPushes gives the consumers what their subscribers received.
func (m *model) findPushes() {
	subscribed := map[uint64]int64{}
	for i := range m.h.Ops {
		if op := &m.h.Ops[i]; op.Kind == history.Subscribe {
			subscribed[uint64(op.ID)] = op.Invoke
		}
	}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		if op.Kind != history.Received || op.Wire == nil {
			continue
		}
		stream, name, r, ok := parseAck(op.Wire.Reply)
		if !ok {
			continue
		}
		d := &delivery{op.Wire.Message, r, op, span(subscribed[op.Prev], op.Invoke)}
		if d.Subject = op.Key; !m.troubled(m.lately(span(op.Invoke, op.Invoke))) {
			d.sent.From = max(d.sent.From, op.Invoke-semantics.WireSpreads)
		}
		lives := m.lives(op.Wire.Account, stream, d.sent)
		for _, s := range lives {
			if c := s.consumer(name); c != nil {
				c.deliveries, c.vague = append(c.deliveries, d), c.vague || len(lives) > 1
			}
		}
	}
}

// findDeliveries adds the answers to pulls, and shows all deliveries to the stream.
func (c *consumer) findDeliveries() {
	for _, x := range c.calls[apiPull] {
		for _, m := range x.Wire.Answers {
			if _, _, r, ok := parseAck(m.Reply); ok {
				c.deliveries = append(c.deliveries, &delivery{m, r, x.Op, span(x.Invoke, m.At)})
			}
		}
	}
	slices.SortStableFunc(c.deliveries, func(a, b *delivery) int { return cmp.Compare(a.sent.To, b.sent.To) })
	c.bySeq = map[uint64][]*delivery{}
	for _, d := range c.deliveries {
		if c.bySeq[d.seq] = append(c.bySeq[d.seq], d); !c.vague {
			during := span(d.sent.From-semantics.WireSpreads, d.sent.To)
			c.stream.see(sighting{Message: d.Message, seq: d.seq, op: d.op, during: during, time: d.time,
				fresh: !c.troubled(during), partial: d.Get("Nats-Msg-Size") != ""})
		}
	}
}

func (c *consumer) findAcks() {
	c.acks = map[uint64][]ack{}
	for _, x := range c.calls[apiAck] {
		_, _, r, _ := parseAck(x.Key)
		a := ack{call: x, receipt: r}
		if i := slices.IndexFunc(c.bySeq[r.seq], func(d *delivery) bool { return d.Reply == x.Key }); i >= 0 {
			a.to = c.bySeq[r.seq][i]
		}
		c.acks[r.seq] = append(c.acks[r.seq], a)
		if n := len(c.rising); a.settles() && (n == 0 || c.rising[n-1].seq < a.seq) {
			c.rising = append(c.rising, a)
		}
	}
}

// confirmed returns an ack of a sequence that the consumer had confirmed before a span, and must
// still know at its end.
func (c *consumer) confirmed(seq uint64, at Span) *call {
	acks := c.acks[seq]
	cumulative := func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckAll }
	if c.configs.ever(at, cumulative) {
		certain := c.configs.always(at, cumulative) // another creation may have another policy
		// An ack below the floor is confirmed at once, even if the floor is not yet committed.
		acks = slices.DeleteFunc(slices.Clone(c.rising), func(a ack) bool { return a.seq < seq || a.seq > seq && !certain })
	}
	for _, a := range acks {
		if a.settles() && a.Before(at) && a.to != nil && c.counts(span(a.to.sent.From, at.To)) {
			return a.call
		}
	}
	return nil
}

func (c *consumer) judgeDeliveries() {
	numbered := map[uint64]*delivery{}
	var open []*delivery
	for _, d := range c.deliveries {
		c.judgeSelection(d)
		c.judgeRedelivery(d)
		c.judgePause(d)
		open = c.judgeWindow(d, open)
		if o := numbered[d.number]; o != nil && c.counts(span(min(o.sent.From, d.sent.From), d.sent.To)) {
			c.demand(consumerRewound, o.receipt == d.receipt, []*history.Op{o.op, d.op},
				"%v used its sequence %d twice, for the stream's sequences %d and %d.", c, d.number, o.seq, d.seq)
		}
		numbered[d.number] = d
	}
}

func (c *consumer) judgeSelection(d *delivery) {
	e, evidence := c.stream.entry(d.seq), []*history.Op{d.op}
	if e == nil || c.vague {
		return
	}
	// A message that was once selected is delivered again, whatever the filters have become.
	during := span(min(e.stored.From, d.sent.From), d.sent.To)
	c.demand(notSelected, c.mayWant(e, during), evidence,
		"%v delivered sequence %d (%s), which is outside its filters or before its start.", c, d.seq, d.Subject)
	bare := d.Get("Nats-Msg-Size") != "" && d.Data == ""
	c.demand(notSelected, c.configs.ever(d.sent, func(x *consumerConfig) bool { return x.HeadersOnly == bare }) ||
		e.Get("Nats-Msg-Size") != "", evidence, "%v did not keep to headers_only with sequence %d.", c, d.seq)
}

// heldBack returns a hint if an ack came while the replay policy delayed this very delivery.
func (c *consumer) heldBack(d *delivery, acked *call) string {
	if acked == nil || !c.always((*consumerConfig).Paced) || c.troubled(span(acked.Invoke, d.sent.To)) {
		return ""
	}
	for _, before := range c.deliveries {
		if before.number+1 == d.number && d.sent.From-(d.time-before.time) <= acked.To {
			return " It was holding the message back by then."
		}
	}
	return ""
}

func (c *consumer) judgeRedelivery(d *delivery) {
	if !c.always((*consumerConfig).AwaitsAcks) {
		return
	}
	acked := c.confirmed(d.seq, d.sent)
	c.demand(ackedRedelivered, acked == nil, append(ops(acked), d.op),
		"%v delivered sequence %d again, after it had confirmed its ack.%s", c, d.seq, c.heldBack(d, acked))

	times, from := map[uint64]bool{d.number: true}, d.sent.From
	for _, o := range c.bySeq[d.seq] {
		if between := (span(o.sent.From, d.sent.To)); o.number < d.number && o.sent.To <= d.sent.To && c.counts(between) {
			times[o.number], from = true, min(from, o.sent.From)
			if o.count > 0 && o.count+1 == d.count && !c.troubled(between) {
				c.judgeWait(o, d)
			}
		}
	}
	if n := max(len(times), int(d.count)); c.configs.always(span(from, d.sent.To), (*consumerConfig).GivesUp) {
		c.demand(deliveredTooOften, c.configs.ever(span(from, d.sent.To), func(x *consumerConfig) bool {
			return n <= x.MaxDeliver
		}), []*history.Op{d.op}, "%v delivered sequence %d %d times, more than its max_deliver.", c, d.seq, n)
	}
}

func (c *consumer) judgeWait(before, d *delivery) {
	due := int64(forever)
	for _, x := range c.configs.during(span(before.sent.From, d.sent.To)) {
		due = min(due, before.sent.From+x.Wait(before.count))
	}
	for _, a := range c.acks[d.seq] {
		if a.latest >= before.sent.From {
			due = min(due, a.redelivery())
		}
	}
	c.demand(deliveredTooSoon, d.sent.To >= due-clockSlack, []*history.Op{before.op, d.op},
		"%v delivered sequence %d again %d ms before its wait for the ack was over.", c, d.seq, (due-d.sent.To)/1e6)
}

func (c *consumer) judgePause(d *delivery) {
	var pause *call   // the last that may have come before the delivery
	var earlier int64 // when all before it had taken effect
	for _, x := range c.calls[apiPause] {
		if x.From > d.sent.To {
			break
		}
		if pause != nil {
			earlier = max(earlier, pause.latest)
		}
		pause = x
	}
	if pause == nil || earlier >= pause.From || pause.spread >= d.sent.From {
		return
	}
	state, ok := answer[struct {
		Remaining int64 `json:"pause_remaining"`
	}](pause)
	if between := (span(pause.From, d.sent.To)); ok && !c.troubled(between) && c.remembers(between) {
		c.demand(deliveredTooSoon, d.sent.To >= pause.From+state.Remaining-clockSlack, []*history.Op{pause.Op, d.op},
			"%v delivered sequence %d while it was paused.", c, d.seq)
	}
}

// judgeWindow is given the first deliveries that were certainly unacknowledged at the one before,
// and returns those after this one.
func (c *consumer) judgeWindow(d *delivery, open []*delivery) []*delivery {
	limited := func(x *consumerConfig) bool { return x.MaxAckPending > 0 }
	if d.count != 1 || !c.configs.always(d.sent, limited) || c.ever((*consumerConfig).GivesUp) {
		return open
	}
	open = slices.DeleteFunc(open, func(o *delivery) bool {
		e := c.stream.entry(o.seq)
		return e == nil || o.seq >= d.seq || min(e.removed.From, c.released(e, d.sent.To)) <= d.sent.To ||
			!c.counts(span(min(o.sent.From, d.sent.From), d.sent.To))
	})
	room := c.configs.ever(d.sent, func(x *consumerConfig) bool { return len(open) < x.MaxAckPending })
	c.demand(deliveredTooSoon, room, []*history.Op{d.op},
		"%v delivered sequence %d with %d messages unacknowledged, beyond its max_ack_pending.", c, d.seq, len(open))
	return append(open, d)
}
