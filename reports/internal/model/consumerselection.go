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
//
// The model checks a recorded test run from the outside, so it knows times only as spans: an entry (one stream
// sequence) was stored somewhere within e.stored, and removed somewhere within e.removed. A check must never blame
// a correct server, so every doubt counts in the server's favour. Doubt is greatest in an unstable period: the time
// around a fault or an election, in which a deposed leader may respond. The run ends with the audit, in which the
// clients read everything back after the faults.
//
// Times are in nanoseconds. As a result, 0 means "possibly from the start" and forever means "never".

// A creation is a recorded request that may have created a consumer, and so determined its start position.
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
	for _, created := range c.creations {
		created.certainLast = map[string]uint64{}
		created.possibleLast = map[string]uint64{}
		during := c.withReplicaLag(created.window())
		for _, e := range c.stream.entries {
			subjectKnown := e.Subject != ""
			if subjectKnown && created.config.Selects(e.Subject) && e.mustBePresent(during) {
				created.certainLast[created.lastKey(e)] = e.seq
			}
			if created.config.MaySelect(e.Subject) && e.mayBePresent(during) {
				created.possibleLast[created.lastKey(e)] = e.seq
			}
		}
	}
}

// startIncludes reports whether e is at or after the start position that the creation chose,
// considering events up to until. It ignores whether e matches the filters.
func (c *consumer) startIncludes(created *creation, e *entry, until int64) certainty {
	switch created.config.DeliverPolicy {
	case semantics.DeliverAll, "":
		return yes
	case semantics.DeliverBySequence:
		return certaintyOf(e.seq >= created.config.StartSeq)
	}
	lifetime := span(created.Invoke, until)
	during := c.withReplicaLag(created.window())
	// Stable also requires that the consumer was given only one configuration.
	stable := !c.unstable(span(during.From, until)) && len(c.configs) == 1
	policy := created.config.DeliverPolicy
	startsAtLast := policy == semantics.DeliverLast || policy == semantics.DeliverLastPerSubject
	switch {
	case !c.mustKeepState(lifetime):
		return maybe // the consumer may have lost its state, and chosen its start again
	case policy == semantics.DeliverByTime && c.clockFaultSpan.From < until:
		return maybe // a clock fault may have falsified the timestamps
	case e.stored.From > created.effectDeadline && policy != semantics.DeliverByTime:
		return yes // the message was stored after the latest time at which the creation can have taken effect
	case policy == semantics.DeliverByTime:
		// A message before the start time is certainly excluded only if it is older than the consumer.
		// The timestamp is 0 if no client saw it.
		after := e.timestamp >= created.config.StartTime.UnixNano()
		if after || e.timestamp != 0 && stable && e.stored.Before(during) {
			return certaintyOf(after)
		}
	case !stable || !e.stored.Before(during) || created.certainLast == nil:
		// The stream's contents at the time of the creation are not known well enough.
	case !startsAtLast:
		return no // the policy is "new", and the message is older than the consumer
	case e.seq < created.certainLast[created.lastKey(e)]:
		return no // a newer message had certainly superseded it
	case policy == semantics.DeliverLast && created.config.Selects("") && c.stream.mayHaveSuccessor(e, during.To):
		// Without a filter, the consumer starts at the stream's last sequence even if that message is
		// gone, so it may skip the last message that is present.
	case e.seq >= max(created.possibleLast[created.lastKey(e)], created.possibleLast[""]):
		return yes // no newer message can have superseded it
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
	// An ambiguous consumer may belong to an earlier or later stream of the same name, so it need not deliver e.
	if c.ambiguous || startUncertain && !c.hasDelivered(e, until) {
		return 0
	}
	for _, v := range c.configs {
		if v.replacedByTime >= e.stored.From && !v.value.Selects(e.Subject) {
			t = min(t, v.applied.From)
		}
	}
	for _, reset := range c.calls[apiReset] {
		if to, _ := decodeRequest[struct{ Seq uint64 }](reset); to.Seq > e.seq {
			t = min(t, reset.applied.From)
		}
	}
	return t
}

// hasDelivered reports whether the consumer delivered e before until, and must still remember that.
// Such a delivery proves that the start position includes e, however uncertain it was otherwise.
func (c *consumer) hasDelivered(e *entry, until int64) bool {
	return len(c.creations) == 1 && c.mustRememberDeliveries(span(c.creations[0].Invoke, until)) &&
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
			t = min(t, a.applied.From)
		}
	}
	// With ack_all, the first ack at or beyond e settles e too.
	if i := slices.IndexFunc(c.advancingAcks, func(a ack) bool { return a.seq >= e.seq }); cumulative && i >= 0 {
		t = min(t, c.advancingAcks[i].applied.From)
	}
	return t
}

// noteRetentionRemovals records when an interest or work queue stream may and must remove each
// entry because of its consumers.
//
// The lower bound comes from the acks. There is an upper bound only once the audit has found the
// consumers idle, and only if the history shows all of the stream's consumers.
func (s *stream) noteRetentionRemovals() {
	i := slices.IndexFunc(s.configs, func(v version[streamConfig]) bool { return v.value.RemovesOnAck() })
	if i < 0 {
		return
	}
	queue := s.configs[i].value.Retention == semantics.WorkQueue
	hidden := s.hasHiddenConsumers()
	alwaysRemovesOnAck := s.configs.always(wholeRun, (*streamConfig).RemovesOnAck)
	copied := len(s.downstreamLinks()) > 0
	for _, e := range s.entries {
		when := since(e.stored.From)
		switch {
		case queue && !hidden:
			when.From = max(when.From, s.earliestQueueRemoval(e))
		case !queue:
			when.From = max(when.From, s.configs[i].applied.From, s.interestUntil(e))
		}
		onlyKnownConsumers := !hidden && !copied
		if alwaysRemovesOnAck && onlyKnownConsumers && e.stored.To < s.auditStart && when.From != forever {
			// The stream gets a grace period from when the audit saw that no consumer needs e.
			when.To = saturatingAdd(max(when.From, s.drainedAt(e, queue)), semantics.AuditRemovalGrace)
		}
		e.noteRemoval(when, "the acks of its consumers")
	}
}

// hasHiddenConsumers reports whether the stream may have consumers that the history does not
// explain, because it may continue an earlier stream of the same name, or be confused with one. The internal
// consumers of mirrors and sources are handled by [stream.noteCopyRemovals].
func (s *stream) hasHiddenConsumers() bool {
	return s.mayHaveUnknownPast || slices.ContainsFunc(s.consumers, func(c *consumer) bool { return c.ambiguous })
}

// earliestQueueRemoval returns the earliest time at which some consumer may have let a work queue
// remove e, or forever.
func (s *stream) earliestQueueRemoval(e *entry) int64 {
	t := int64(forever)
	for _, c := range s.consumers {
		if c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) {
			t = min(t, max(c.creations[0].applied.From, c.allowsRemovalSince(e)))
		}
	}
	return t
}

// interestUntil returns the time until which some consumer certainly had interest in e, or 0.
func (s *stream) interestUntil(e *entry) (t int64) {
	for _, c := range s.consumers {
		// Only a consumer that every replica knew of before e was stored certainly keeps e in the stream.
		if x := c.proofOfExistence(span(e.stored.From, e.stored.From)); x != nil && c.knownBy(x) < e.stored.From {
			t = max(t, min(c.allowsRemovalSince(e), c.earliestEnd(x.applied.From)))
		}
	}
	return t
}

// knownBy returns the time by which all stream replicas know of the consumer that call x created.
func (c *consumer) knownBy(x *call) int64 {
	if soon := x.applied.To + clockSlack; !c.unstable(span(x.applied.From, soon)) {
		return soon
	}
	return x.propagatedBy
}

// allowsRemovalSince returns the earliest time at which the consumer may let its stream remove e. A
// message that has reached max_deliver stays in the stream, but a purge or a reset makes the
// consumer forget that.
func (c *consumer) allowsRemovalSince(e *entry) int64 {
	// Before nats-server 2.11, or after a loss of its state, a consumer is not trusted to remember it either.
	keepsExhausted := c.hasConsistentState() && len(c.stateLosses) == 0 &&
		!slices.ContainsFunc(c.stream.calls, func(x *call) bool { return x.api == apiPurge }) &&
		c.always(func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckExplicit })
	if last, _ := c.lastAuditInfo(); !keepsExhausted && c.mayHaveExhausted(e, last) {
		return 0
	}
	return c.mayBeDoneSince(e, forever-1) // considers the whole run
}

// mayHaveExhausted reports whether e may have reached max_deliver by the time of info, which may be
// the zero value.
//
// Each consumer sequence that no client received may have been a delivery of e. With ack_all,
// giving up on a later message also moves the consumer past e.
func (c *consumer) mayHaveExhausted(e *entry, info consumerInfo) bool {
	limited := c.ever((*consumerConfig).HasMaxDeliver)
	if !limited || info.call == nil || !c.mustRememberDeliveries(span(0, info.answeredAt)) {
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
	maxDeliveries += int(info.Delivered.ConsumerSeq) - len(seen) // the deliveries that no client received
	return c.ever(func(x *consumerConfig) bool { return x.HasMaxDeliver() && maxDeliveries >= x.MaxDeliver })
}

// drainedAt returns the time at which the audit had seen that no consumer still needs e, or forever
// if it did not see that.
func (s *stream) drainedAt(e *entry, queue bool) int64 {
	t := s.auditStart
	taken := false // some consumer selects e; without one, a work queue keeps it
	for _, c := range s.consumers {
		if c.proofOfDeletion(since(s.auditStart)) != nil ||
			!c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }) {
			continue
		}
		last, ok := c.lastAuditInfo()
		if !ok || !last.idle() || !c.mustDeliver(e, last.answeredAt) {
			return forever
		}
		if c.ever((*consumerConfig).HasMaxDeliver) && c.confirmedAck(e.seq, last.applied) == nil {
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
