package model

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out which messages a consumer must deliver, and when its acks allow an interest
// or work queue stream to remove them.
//
// A consumer must deliver a message that matches its filters and is at or after its start position.
// The start position is often uncertain. For example, with the deliver policy "new", a message
// published while the consumer is being created may fall on either side. The consumer may deliver
// such a message (maySelect), but does not have to (mustDeliver).

// A creation is a call that may have created a consumer, and so determined its start position.
type creation struct {
	*call
	config *consumerConfig
	// certainLast and possibleLast hold the highest matching sequence that the stream certainly and
	// possibly had at the time of the call. They are indexed by lastKey, and are nil until
	// findLastSequences has run.
	certainLast, possibleLast map[string]uint64
}

// lastKey returns e's subject if the deliver policy is last_per_subject. The key "" stands for all
// subjects under other policies, and for an unknown subject under this one.
func (s *creation) lastKey(e *entry) string {
	if s.config.DeliverPolicy == semantics.DeliverLastPerSubject {
		return e.Subject
	}
	return ""
}

// findLastSequences fills in certainLast and possibleLast for each creation. It must run after all
// removals have been recorded.
func (c *consumer) findLastSequences() {
	for _, s := range c.creations {
		s.certainLast = map[string]uint64{}
		s.possibleLast = map[string]uint64{}
		during := c.withReplicaLag(s.window())
		for _, e := range c.stream.entries {
			if e.Subject != "" && s.config.Selects(e.Subject) && e.mustBePresent(during) {
				s.certainLast[s.lastKey(e)] = e.seq
			}
			if s.config.MaySelect(e.Subject) && e.mayBePresent(during) {
				s.possibleLast[s.lastKey(e)] = e.seq
			}
		}
	}
}

// startIncludes reports whether e is at or after the start position that creation s chose,
// considering events up to until. It ignores whether e matches the filters.
func (c *consumer) startIncludes(s *creation, e *entry, until int64) certainty {
	switch s.config.DeliverPolicy {
	case semantics.DeliverAll, "":
		return yes
	case semantics.DeliverBySequence:
		return certaintyOf(e.seq >= s.config.StartSeq)
	}
	lifetime := span(s.Invoke, until)
	during := c.withReplicaLag(s.window())
	stable := !c.unstable(span(during.From, until)) && len(c.configs) == 1
	switch policy := s.config.DeliverPolicy; {
	case !c.keepsState(lifetime), policy == semantics.DeliverByTime && c.wrongClocks.From < until:
		return maybe
	case e.stored.From > s.effectBy && policy != semantics.DeliverByTime:
		return yes
	case policy == semantics.DeliverByTime:
		after := e.timestamp >= s.config.StartTime.UnixNano()
		if after || e.timestamp != 0 && stable && e.stored.Before(during) {
			return certaintyOf(after)
		}
	case !stable || !e.stored.Before(during) || s.certainLast == nil:
		// The stream's contents at the time of the creation are not known well enough.
	case policy != semantics.DeliverLast && policy != semantics.DeliverLastPerSubject, e.seq < s.certainLast[s.lastKey(e)]:
		return no
	case policy == semantics.DeliverLast && s.config.Selects("") && c.stream.mayHaveSuccessor(e, during.To):
		// Without a filter, the consumer starts at the stream's last sequence even if that message is
		// gone, so it may skip the last message that is present.
	case e.seq >= max(s.possibleLast[s.lastKey(e)], s.possibleLast[""]):
		return yes
	}
	return maybe
}

// mayHaveSuccessor reports whether the stream may have assigned a sequence after e by time t.
func (s *stream) mayHaveSuccessor(e *entry, t int64) bool {
	next := s.entry(e.seq + 1)
	return s.unknownTailSince <= t || next != nil && next.stored.From <= t
}

func certaintyOf(b bool) certainty {
	if b {
		return yes
	}
	return no
}

// mustDeliver reports whether the consumer has to deliver e, provided that e stays in the stream,
// considering events up to until.
func (c *consumer) mustDeliver(e *entry, until int64) bool { return until < c.maySkipSince(e, until) }

// maySkipSince returns the earliest time from which the consumer may skip e, because of its start
// position, a filter or a reset. It returns forever if the consumer must not skip e.
func (c *consumer) maySkipSince(e *entry, until int64) int64 {
	t := int64(forever)
	startUncertain := slices.ContainsFunc(c.creations,
		func(s *creation) bool { return c.startIncludes(s, e, until) != yes })
	if c.ambiguous || startUncertain && !c.hasDelivered(e, until) {
		return 0
	}
	for _, v := range c.configs {
		if v.replacedBy >= e.stored.From && !v.value.Selects(e.Subject) {
			t = min(t, v.applied.From)
		}
	}
	for _, x := range c.calls[apiReset] {
		if to, _ := decodeRequest[struct{ Seq uint64 }](x); to.Seq > e.seq {
			t = min(t, x.From)
		}
	}
	return t
}

// hasDelivered reports whether the consumer delivered e before until, and must still remember that.
// Such a delivery proves that the start position includes e, however uncertain it was otherwise.
func (c *consumer) hasDelivered(e *entry, until int64) bool {
	return len(c.creations) == 1 && c.tracksDeliveries(span(c.creations[0].Invoke, until)) &&
		slices.ContainsFunc(c.deliveriesBySeq[e.seq], func(d *delivery) bool { return d.sent.To < until })
}

// maySelect reports whether the consumer's filters and start position may have selected e during
// the span.
func (c *consumer) maySelect(e *entry, during Span) bool {
	return c.configs.ever(during, func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) &&
		slices.ContainsFunc(c.creations, func(s *creation) bool { return c.startIncludes(s, e, during.To) != no })
}

// mayBeDoneSince returns the earliest time at which the consumer may have been done with e, because
// e was acked or terminated, or could be skipped. It ignores max_deliver; see
// [consumer.mayHaveExhausted].
func (c *consumer) mayBeDoneSince(e *entry, until int64) int64 {
	if !c.always((*consumerConfig).AwaitsAcks) {
		return 0
	}
	t := c.maySkipSince(e, until)
	cumulative := c.ever(func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckAll })
	for _, a := range c.acks[e.seq] {
		if a.settles() {
			t = min(t, a.From)
		}
	}
	if i := slices.IndexFunc(c.advancingAcks, func(a ack) bool { return a.seq >= e.seq }); cumulative && i >= 0 {
		t = min(t, c.advancingAcks[i].From)
	}
	return t
}

// noteRetentionRemovals records when an interest or work queue stream may and must remove each
// entry because of its consumers.
//
// The lower bound comes from the acks. There is an upper bound only once the audit has found the
// consumers idle, and only if the history shows all of the stream's consumers.
func (s *stream) noteRetentionRemovals() {
	i := slices.IndexFunc(s.configs, func(v version[streamConfig]) bool { return v.value.Consumes() })
	if i < 0 {
		return
	}
	queue := s.configs[i].value.Retention == semantics.WorkQueue
	hidden := s.hasHiddenConsumers()
	alwaysConsumes := s.configs.always(wholeRun, (*streamConfig).Consumes)
	copied := len(s.copyLinks()) > 0
	for _, e := range s.entries {
		when := since(e.stored.From)
		switch {
		case queue && !hidden:
			when.From = max(when.From, s.earliestQueueRemoval(e))
		case !queue:
			when.From = max(when.From, s.configs[i].applied.From, s.interestUntil(e))
		}
		if alwaysConsumes && !hidden && !copied && e.stored.To < s.auditStart && when.From != forever {
			when.To = later(max(when.From, s.drainedAt(e, queue)), semantics.WireRemoval)
		}
		e.noteRemoval(when, "the acks of its consumers")
	}
}

// hasHiddenConsumers reports whether the stream may have consumers that the history does not
// explain. The internal consumers of mirrors and sources are handled by [stream.noteCopyRemovals].
func (s *stream) hasHiddenConsumers() bool {
	return s.mayInherit || slices.ContainsFunc(s.consumers, func(c *consumer) bool { return c.ambiguous })
}

// earliestQueueRemoval returns the earliest time at which some consumer may have let a work queue
// remove e, or forever.
func (s *stream) earliestQueueRemoval(e *entry) int64 {
	t := int64(forever)
	for _, c := range s.consumers {
		if c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) {
			t = min(t, max(c.creations[0].From, c.allowsRemovalSince(e)))
		}
	}
	return t
}

// interestUntil returns the time until which some consumer certainly had interest in e, or 0.
func (s *stream) interestUntil(e *entry) (t int64) {
	for _, c := range s.consumers {
		if x := c.proofOfExistence(span(e.stored.From, e.stored.From)); x != nil && c.knownBy(x) < e.stored.From {
			t = max(t, min(c.allowsRemovalSince(e), c.earliestEnd(x.From)))
		}
	}
	return t
}

// knownBy returns the time by which all stream replicas know of the consumer that call x created.
func (c *consumer) knownBy(x *call) int64 {
	if soon := x.To + clockSlack; !c.unstable(span(x.From, soon)) {
		return soon
	}
	return x.propagatedBy
}

// allowsRemovalSince returns the earliest time at which the consumer may let its stream remove e. A
// message that has reached max_deliver stays in the stream, but a purge or a reset makes the
// consumer forget that.
func (c *consumer) allowsRemovalSince(e *entry) int64 {
	keepsExhausted := c.hasConsistentState() && len(c.stateLosses) == 0 &&
		!slices.ContainsFunc(c.stream.calls, func(x *call) bool { return x.api == apiPurge }) &&
		c.always(func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckExplicit })
	if last, _ := c.lastAuditInfo(); !keepsExhausted && c.mayHaveExhausted(e, last) {
		return 0
	}
	return c.mayBeDoneSince(e, forever-1)
}

// mayHaveExhausted reports whether e may have reached max_deliver by the time of info, which may be
// the zero value.
//
// Each consumer sequence that no client received may have been a delivery of e. With ack_all,
// giving up on a later message also moves the consumer past e.
func (c *consumer) mayHaveExhausted(e *entry, info consumerInfo) bool {
	limited := c.ever((*consumerConfig).GivesUp)
	if !limited || info.call == nil || !c.tracksDeliveries(span(0, info.To)) {
		return limited
	}
	seen := map[uint64]bool{}
	maxDeliveries := len(c.deliveriesBySeq[e.seq])
	for _, d := range c.deliveries {
		if d.consumerSeq <= info.Delivered.ConsumerSeq {
			seen[d.consumerSeq] = true
		}
		if d.seq > e.seq && info.Config.AckPolicy != semantics.AckExplicit {
			maxDeliveries = max(maxDeliveries, len(c.deliveriesBySeq[d.seq]))
		}
	}
	maxDeliveries += int(info.Delivered.ConsumerSeq) - len(seen)
	return c.ever(func(x *consumerConfig) bool { return x.GivesUp() && maxDeliveries >= x.MaxDeliver })
}

// drainedAt returns the time at which the audit had seen that no consumer still needs e, or forever
// if it did not see that.
func (s *stream) drainedAt(e *entry, queue bool) int64 {
	t, taken := s.auditStart, false
	for _, c := range s.consumers {
		if c.proofOfDeletion(since(s.auditStart)) != nil ||
			!c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) {
			continue
		}
		last, ok := c.lastAuditInfo()
		if !ok || !last.idle() || !c.mustDeliver(e, last.answeredAt) {
			return forever
		}
		if c.ever((*consumerConfig).GivesUp) && c.confirmedAck(e.seq, last.Span) == nil {
			return forever // a message that has reached max_deliver stays in the stream
		}
		t = max(t, last.answeredAt)
		taken = true
	}
	if queue && !taken {
		return forever
	}
	return t
}
