package model

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// start is a call that may have created a consumer, and so chose its first message.
type start struct {
	*call
	config *consumerConfig
	// The highest selected sequences that the stream certainly and possibly had at that moment. The
	// key is the subject for last_per_subject, and "" for all subjects and unknown ones.
	certain, possible map[string]uint64
}

func (s *start) key(e *entry) string {
	if s.config.DeliverPolicy == semantics.DeliverLastPerSubject {
		return e.Subject
	}
	return ""
}

// findLast must follow all that removes entries.
func (c *consumer) findLast() {
	for _, s := range c.starts {
		s.certain, s.possible = map[string]uint64{}, map[string]uint64{}
		during := c.lately(s.window())
		for _, e := range c.stream.entries {
			if e.Subject != "" && s.config.Selects(e.Subject) && e.must(during) {
				s.certain[s.key(e)] = e.seq
			}
			if s.config.MaySelect(e.Subject) && e.may(during) {
				s.possible[s.key(e)] = e.seq
			}
		}
	}
}

// includes says whether an entry is at or behind a start, until a time.
func (c *consumer) includes(s *start, e *entry, until int64) effect {
	switch s.config.DeliverPolicy {
	case semantics.DeliverAll, "":
		return yes
	case semantics.DeliverBySequence:
		return certainly(e.seq >= s.config.StartSeq)
	}
	life := span(s.Invoke, until)
	during := c.lately(s.window())
	calm := !c.troubled(span(during.From, until)) && len(c.configs) == 1
	switch policy := s.config.DeliverPolicy; {
	case !c.remembers(life), policy == semantics.DeliverByTime && c.clocks.From < until:
		return maybe
	case e.stored.From > s.latest && policy != semantics.DeliverByTime:
		return yes
	case policy == semantics.DeliverByTime:
		if after := e.time >= s.config.StartTime.UnixNano(); after || e.time != 0 && calm && e.stored.Before(during) {
			return certainly(after)
		}
	case !calm || !e.stored.Before(during) || s.certain == nil:
	case policy != semantics.DeliverLast && policy != semantics.DeliverLastPerSubject, e.seq < s.certain[s.key(e)]:
		return no
	case policy == semantics.DeliverLast && s.config.Selects("") && c.stream.followed(e, during.To):
		// Without a filter the consumer begins at the last sequence, even if its message is gone.
	case e.seq >= max(s.possible[s.key(e)], s.possible[""]):
		return yes
	}
	return maybe
}

// followed reports whether the stream may have given out a later sequence by a time.
func (s *stream) followed(e *entry, by int64) bool {
	next := s.entry(e.seq + 1)
	return s.open <= by || next != nil && next.stored.From <= by
}

func certainly(is bool) effect {
	if is {
		return yes
	}
	return no
}

// owes reports whether the consumer had to deliver an entry, unless that was removed, by all that
// it was told until a time.
func (c *consumer) owes(e *entry, until int64) bool { return until < c.excused(e, until) }

// excused returns the earliest time from which the consumer may pass over an entry.
func (c *consumer) excused(e *entry, until int64) int64 {
	t := int64(forever)
	unsure := slices.ContainsFunc(c.starts, func(s *start) bool { return c.includes(s, e, until) != yes })
	if c.vague || unsure && !c.took(e, until) {
		return 0
	}
	for _, v := range c.configs {
		if v.until >= e.stored.From && !v.value.Selects(e.Subject) {
			t = min(t, v.set.From)
		}
	}
	for _, x := range c.calls[apiReset] {
		if to, _ := request[struct{ Seq uint64 }](x); to.Seq > e.seq {
			t = min(t, x.From)
		}
	}
	return t
}

// took reports whether the consumer has delivered an entry, and must still know that at a time. Its start then
// lies before the entry, whatever left it open.
func (c *consumer) took(e *entry, until int64) bool {
	return len(c.starts) == 1 && c.counts(span(c.starts[0].Invoke, until)) &&
		slices.ContainsFunc(c.bySeq[e.seq], func(d *delivery) bool { return d.sent.To < until })
}

// mayWant reports whether the consumer can have delivered or counted an entry during a span.
func (c *consumer) mayWant(e *entry, during Span) bool {
	return c.configs.ever(during, func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) &&
		slices.ContainsFunc(c.starts, func(s *start) bool { return c.includes(s, e, during.To) != no })
}

// released returns the earliest time at which the consumer may have been done with an entry. It
// does not count that the consumer gives up after max_deliver.
func (c *consumer) released(e *entry, until int64) int64 {
	if !c.always((*consumerConfig).AwaitsAcks) {
		return 0
	}
	t := c.excused(e, until)
	cumulative := c.ever(func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckAll })
	for _, a := range c.acks[e.seq] {
		if a.settles() {
			t = min(t, a.From)
		}
	}
	if i := slices.IndexFunc(c.rising, func(a ack) bool { return a.seq >= e.seq }); cumulative && i >= 0 {
		t = min(t, c.rising[i].From)
	}
	return t
}

// consume notes when the consumers of an interest or work-queue stream let it remove each entry.
func (s *stream) consume() {
	i := slices.IndexFunc(s.configs, func(v version[streamConfig]) bool { return v.value.Consumes() })
	if i < 0 {
		return
	}
	queue, hidden := s.configs[i].value.Retention == semantics.WorkQueue, s.hasHiddenConsumers()
	always, copied := s.configs.always(since(0), (*streamConfig).Consumes), len(s.copiers()) > 0
	for _, e := range s.entries {
		when := since(e.stored.From)
		switch {
		case queue && !hidden:
			when.From = max(when.From, s.taken(e))
		case !queue:
			when.From = max(when.From, s.configs[i].set.From, s.held(e))
		}
		if always && !hidden && !copied && e.stored.To < s.audit && when.From != forever {
			when.To = later(max(when.From, s.drained(e, queue)), semantics.WireRemoval)
		}
		e.remove(when, "the acks of its consumers")
	}
}

// hasHiddenConsumers reports whether the stream may have consumers that the record does not
// explain. For those of its copies see [stream.mayBeCopied].
func (s *stream) hasHiddenConsumers() bool {
	return s.inherits || slices.ContainsFunc(s.consumers, func(c *consumer) bool { return c.vague })
}

// taken returns the earliest time at which a consumer may have taken an entry from a work queue.
func (s *stream) taken(e *entry) int64 {
	t := int64(forever)
	for _, c := range s.consumers {
		if c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) {
			t = min(t, max(c.starts[0].From, c.lets(e)))
		}
	}
	return t
}

// held returns until when some consumer certainly had interest in an entry.
func (s *stream) held(e *entry) (t int64) {
	for _, c := range s.consumers {
		if x := c.creator(span(e.stored.From, e.stored.From)); x != nil && c.knownBy(x) < e.stored.From {
			t = max(t, min(c.lets(e), c.ends(x.From)))
		}
	}
	return t
}

// knownBy returns when all replicas of the stream know a consumer that a call created.
func (c *consumer) knownBy(x *call) int64 {
	if soon := x.To + clockSlack; !c.troubled(span(x.From, soon)) {
		return soon
	}
	return x.spread
}

// lets returns the earliest time at which the consumer lets its stream remove an entry. A message
// that has used up its deliveries stays, but a purge or a reset makes the consumer forget that.
func (c *consumer) lets(e *entry) int64 {
	keeps := c.modern() && len(c.restarts) == 0 &&
		!slices.ContainsFunc(c.stream.calls, func(x *call) bool { return x.api == apiPurge }) &&
		c.always(func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckExplicit })
	if last, _ := c.lastInfo(); !keeps && c.mayGiveUp(e, last) {
		return 0
	}
	return c.released(e, forever-1)
}

// mayGiveUp reports whether an entry may have used up its deliveries by the time of an info. Each delivery that
// no client saw may have been one of them. With ack_all, giving up a later message passes this one too.
func (c *consumer) mayGiveUp(e *entry, i consumerInfo) bool {
	if limited := c.ever((*consumerConfig).GivesUp); !limited || i.call == nil || !c.counts(span(0, i.To)) {
		return limited
	}
	seen, most := map[uint64]bool{}, len(c.bySeq[e.seq])
	for _, d := range c.deliveries {
		if d.number <= i.Delivered.Number {
			seen[d.number] = true
		}
		if d.seq > e.seq && i.Config.AckPolicy != semantics.AckExplicit {
			most = max(most, len(c.bySeq[d.seq]))
		}
	}
	most += int(i.Delivered.Number) - len(seen)
	return c.ever(func(x *consumerConfig) bool { return x.GivesUp() && most >= x.MaxDeliver })
}

// drained returns when the audit had seen that no consumer needs an entry, or forever.
func (s *stream) drained(e *entry, queue bool) int64 {
	t, taken := s.audit, false
	for _, c := range s.consumers {
		if c.deleter(since(s.audit)) != nil || !c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) {
			continue
		}
		last, ok := c.lastInfo()
		if !ok || !last.idle() || !c.owes(e, last.answered) {
			return forever
		}
		if c.ever((*consumerConfig).GivesUp) && c.confirmed(e.seq, last.Span) == nil {
			return forever // a message that has used up its deliveries stays
		}
		t, taken = max(t, last.answered), true
	}
	if queue && !taken {
		return forever
	}
	return t
}
