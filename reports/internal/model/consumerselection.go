package model

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out which messages a consumer must deliver, and when it may be done with them.
//
// A consumer must deliver a message that matches its filters and is at or after its start position.
// The start position is often uncertain. For example, with the deliver policy "new", a message
// published while the consumer is being created may fall on either side. The consumer may deliver
// such a message (maySelect), but does not have to (mustDeliver).
//
// The model checks a recorded test run from the outside, so it knows times only as spans: an entry (one stream
// sequence) was stored somewhere within e.stored, and removed somewhere within e.removed. A check must never blame
// a correct server, so every doubt counts in the server's favour. Doubt is greatest in an unstable period: the time
// around a fault or an election, in which a deposed leader may respond.
//
// A call is a recorded request. It takes effect within its window, from Invoke to effectDeadline. A consumer's configs
// are the configurations that it may have had, each possibly active from applied.From to replacedByTime.
//
// Times are in nanoseconds. In results, 0 means "possibly from the start" and forever means "never".

// A creation is a recorded request that may have created a consumer, and so determined its start position.
type creation struct {
	*call
	config *consumerConfig
	// certainLast and possibleLast hold the highest matching sequence that the stream certainly and
	// possibly had at the time of the call. They are indexed by lastKey, and are nil until
	// findLastSequences has run.
	certainLast, possibleLast map[string]uint64
	// foundBacklog is set if the response shows that the consumer began with messages to deliver.
	foundBacklog bool
}

// lastKey returns e's subject if the deliver policy is last_per_subject. The key "" stands for all
// subjects under other policies, and for an unknown subject under this one.
func (created *creation) lastKey(e *entry) string {
	if created.config.DeliverPolicy == semantics.DeliverLastPerSubject {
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
		during := c.withReplicaLag(created.window()) // begins earlier, because the consumer's replica may lag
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
	policy := created.config.DeliverPolicy
	switch policy {
	case semantics.DeliverAll, "":
		return yes
	case semantics.DeliverBySequence:
		return certaintyOf(e.seq >= created.config.StartSeq)
	}
	// The other policies depend on what the stream held when the consumer was created.
	switch {
	case policy == semantics.DeliverByTime && c.startTimeExcludes(created, e, until):
		return no
	case !c.mustKeepState(span(created.Invoke, until)):
		return maybe // the consumer may have lost its state, and chosen its start again
	case policy == semantics.DeliverByTime:
		if until <= c.clockFaultSpan.From && e.timestamp >= created.config.StartTime.UnixNano() {
			return yes
		}
		return maybe // a clock fault may have falsified the timestamp, or e may be newer than the consumer
	case e.stored.From > created.effectDeadline:
		return yes // the message is certainly newer than the consumer
	case !c.certainlyPredates(created, e, until) || created.certainLast == nil:
		return maybe // e may be newer than the consumer, or findLastSequences has not run yet
	case policy == semantics.DeliverLast, policy == semantics.DeliverLastPerSubject:
		return c.wasLastAtCreation(created, e)
	}
	return no // the policy is "new"
}

// certainlyPredates reports whether every replica had e when the consumer chose its start. That is known only if the
// cluster was stable from then until the given time, and the consumer was given only one configuration.
func (c *consumer) certainlyPredates(created *creation, e *entry, until int64) bool {
	during := c.withReplicaLag(created.window())
	return !c.unstable(span(during.From, until)) && len(c.configs) == 1 && e.stored.Before(during)
}

// startTimeExcludes reports whether a consumer with the deliver policy by_start_time must not deliver e, considering
// events up to until.
//
// The server converts the start time to a sequence once, when it creates the consumer. If the stream has no message
// that late, the consumer starts at the next sequence, whatever timestamp that message will have. So a message from
// before the start time is excluded only if the stream already had it.
func (c *consumer) startTimeExcludes(created *creation, e *entry, until int64) bool {
	tooOld := e.timestamp != 0 && e.timestamp < created.config.StartTime.UnixNano()
	if !tooOld || c.clockFaultSpan.From < until || c.ambiguous {
		return false
	}
	chosen := created.window() // when the consumer chose its start
	if !c.stream.onOneNode {
		// The consumer may ask a replica that lags, also when it chooses again after an election or a loss of its state.
		chosen = c.withReplicaLag(chosen)
		if c.unstable(span(chosen.From, until)) || !c.mustKeepState(span(created.Invoke, until)) {
			return false
		}
	}
	if e.stored.Before(chosen) {
		return true
	}
	// No ack tells when a mirror or source stored a message, and a mirror keeps the timestamp of the origin. It has had
	// time to copy e, but may have stalled. A stalled stream would have had no backlog for the consumer, though.
	copyableSince := max(e.timestamp-c.h.Start.UnixNano(), c.stream.created.To)
	return created.foundBacklog && c.afterStableTime(copyableSince, semantics.CopyLag) < chosen.From
}

// wasLastAtCreation is startIncludes for the deliver policies last and last_per_subject, and for an entry that is
// older than the consumer.
func (c *consumer) wasLastAtCreation(created *creation, e *entry) certainty {
	key := created.lastKey(e)
	// Without a filter, the policy last starts at the stream's last sequence even if that message is gone, so the
	// consumer may skip the last message that is present.
	startsAtLastSeq := created.config.DeliverPolicy == semantics.DeliverLast && created.config.Selects("")
	switch {
	case e.seq < created.certainLast[key]:
		return no // a newer message had certainly superseded it
	case startsAtLastSeq && c.stream.mayHaveSuccessor(e, created.effectDeadline):
		return maybe
	case e.seq >= max(created.possibleLast[key], created.possibleLast[""]):
		return yes // no newer message can have superseded it
	}
	return maybe
}

// mayHaveSuccessor reports whether the stream may have assigned a sequence after e by time t.
func (s *stream) mayHaveSuccessor(e *entry, t int64) bool {
	next := s.entry(e.seq + 1)
	// From unknownTailSince on, the stream may have sequences that no client saw.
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
		func(created *creation) bool { return c.startIncludes(created, e, until) != yes })
	// An ambiguous consumer may belong to an earlier or later stream of the same name, so it need not deliver e.
	if c.ambiguous || startUncertain && !c.hasDelivered(e, until) {
		return 0
	}
	for _, v := range c.configs {
		if v.replacedByTime >= e.stored.From && !v.value.Selects(e.Subject) {
			t = min(t, v.applied.From)
		}
	}
	for _, reset := range c.calls[apiReset] { // a reset moves the consumer to a given sequence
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
	mayMatch := func(x *consumerConfig) bool { return x.MaySelect(e.Subject) }
	mayInclude := func(created *creation) bool { return c.startIncludes(created, e, during.To) != no }
	return c.configs.ever(during, mayMatch) && slices.ContainsFunc(c.creations, mayInclude)
}

// mayBeDoneSince returns the earliest time at which the consumer may have been done with e, because
// e was acked or terminated, or could be skipped. It ignores max_deliver; see
// [consumer.mayHaveExhausted].
func (c *consumer) mayBeDoneSince(e *entry, until int64) int64 {
	if !c.always((*consumerConfig).AwaitsAcks) {
		return 0 // without acks, nothing shows when it was done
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

// mayHaveExhausted reports whether e may have reached max_deliver by the time of info. If info is the zero value, or
// the consumer may have forgotten deliveries, any max_deliver may have been reached.
//
// Each consumer sequence that no client received may have been a delivery of e. With ack_all,
// giving up on a later message also moves the consumer past e.
func (c *consumer) mayHaveExhausted(e *entry, info consumerInfo) bool {
	limited := c.ever((*consumerConfig).HasMaxDeliver)
	if !limited || info.call == nil || !c.mustRememberDeliveries(span(0, info.answeredAt)) {
		return limited
	}
	deliveries := len(c.deliveriesBySeq[e.seq])
	if info.Config.AckPolicy != semantics.AckExplicit {
		for _, d := range c.deliveries {
			if d.seq > e.seq {
				deliveries = max(deliveries, len(c.deliveriesBySeq[d.seq]))
			}
		}
	}
	deliveries += c.lostDeliveries(info)
	return c.ever(func(x *consumerConfig) bool { return x.HasMaxDeliver() && deliveries >= x.MaxDeliver })
}
