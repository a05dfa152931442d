package model

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out when an interest or work queue stream may and must remove a message because of its consumers.
// Other checks report a message that is missing before it may be removed, or present after it must have been.
//
// A work queue may remove a message once any consumer is done with it, and an interest stream once all are. For
// example, if two consumers of an interest stream send their acks at 3s and 5s, the message may be gone from 5s on.
//
// The removal is required only in the audit, the last phase of a recorded test run, in which the clients drain each
// consumer after the faults. An entry is what the model knows about one sequence: its message was stored within
// e.stored. In results, the time 0 means "possibly from the start" and forever means "never".

// removedByAcks is the cause of a removal by interest or work queue retention.
var removedByAcks = fact{"acks", "the acks of its consumers"}

// noteRetentionRemovals records when an interest or work queue stream may and must remove each
// entry because of its consumers.
func (s *stream) noteRetentionRemovals() {
	i := slices.IndexFunc(s.configs, func(v version[streamConfig]) bool { return v.value.RemovesOnAck() })
	if i < 0 {
		return
	}
	firstVersion := s.configs[i] // the first configuration with such a retention policy
	queue := isWorkQueue(firstVersion.value)
	hidden := s.hasHiddenConsumers()
	// A removal can be required only if all consumers are known. A mirror or source has an internal one.
	allConsumersKnown := !hidden && len(s.downstreamLinks()) == 0
	mustRemove := allConsumersKnown && s.configs.always(wholeRun, (*streamConfig).RemovesOnAck)
	for _, e := range s.entries {
		when := since(e.stored.From)
		switch {
		case !queue:
			when.From = max(when.From, firstVersion.applied.From, s.interestUntil(e))
		case !hidden: // a hidden consumer of a work queue may ack at any time
			when.From = max(when.From, s.earliestQueueRemoval(e))
		}
		if mustRemove && e.stored.To < s.auditStart && when.From != forever {
			// The stream gets a grace period from when the audit saw that no consumer needs e.
			when.To = saturatingAdd(max(when.From, s.drainedAt(e, queue)), semantics.AuditRemovalGrace)
		}
		e.noteRemoval(when, removedByAcks)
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
		if c.filtersMayMatch(e) {
			t = min(t, max(c.creations[0].applied.From, c.allowsRemovalSince(e)))
		}
	}
	return t
}

// filtersMayMatch reports whether any configuration of the consumer may have matched the subject of e.
func (c *consumer) filtersMayMatch(e *entry) bool {
	return c.ever(func(x *consumerConfig) bool { return x.MaySelect(e.Subject) })
}

// interestUntil returns the time until which some consumer certainly had interest in e, or 0.
func (s *stream) interestUntil(e *entry) (t int64) {
	for _, c := range s.consumers {
		// Only a consumer that every replica knew of before e was stored certainly keeps e in the stream.
		created := c.proofOfExistence(span(e.stored.From, e.stored.From))
		if created != nil && c.knownBy(created) < e.stored.From {
			t = max(t, min(c.allowsRemovalSince(e), c.earliestEnd(created.applied.From)))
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

// allowsRemovalSince returns the earliest time at which the consumer may let its stream remove e. Normally that is when
// e may have been acked, terminated or skipped.
//
// A message that has reached max_deliver (is exhausted) stays in the stream only while the consumer remembers it. That
// is relied on only with explicit acks, on nats-server 2.11 or later, and if neither a purge nor a loss of the
// consumer's state occurred. Otherwise a message that may be exhausted may be removed at any time.
func (c *consumer) allowsRemovalSince(e *entry) int64 {
	isPurge := func(x *call) bool { return x.api == apiPurge }
	acksExplicitly := func(x *consumerConfig) bool { return x.AckPolicy == semantics.AckExplicit }
	keepsExhausted := c.hasConsistentState() && len(c.stateLosses) == 0 &&
		!slices.ContainsFunc(c.stream.calls, isPurge) && c.always(acksExplicitly)
	if last, _ := c.lastAuditInfo(); !keepsExhausted && c.mayHaveExhausted(e, last) {
		return 0
	}
	return c.mayBeDoneSince(e, forever-1) // considers the whole run
}

// drainedAt returns the time at which the audit had seen that no consumer still needs e, or forever
// if it did not see that.
func (s *stream) drainedAt(e *entry, queue bool) int64 {
	t := s.auditStart
	selected := false // some consumer selects e; without one, a work queue keeps it
	for _, c := range s.consumers {
		deleted := c.proofOfDeletion(since(s.auditStart)) != nil
		if deleted || !c.filtersMayMatch(e) {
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
		selected = true
	}
	if queue && !selected {
		return forever
	}
	return t
}
