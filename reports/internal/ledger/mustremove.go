package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides when a message must have been removed, so that a stream that still has it is in violation. It is
// the counterpart of mayremove.go: when in doubt, the message may stay.
//
// An [Entry] is one message, which was stored within the span e.Stored. The exact time at which a configuration update
// took effect is unknown, so a rule must hold for every configuration that may have applied (Configs.Always). An
// unstable period is the time around a fault or restart, in which a deposed leader may respond.

// Deleted reports whether an entry was certainly in the stream when the stream was deleted, and no
// restore can have brought it back.
func (s *Stream) Deleted(e *Entry) bool {
	// A restore brings back the sequences up to its LastSeq.
	restored := slices.ContainsFunc(s.changes, func(c history.Change) bool {
		unsure := !s.tookEffectPromptly(c) // a fault may have lost the response that has LastSeq
		return c.Kind == history.ChangeRestored && c.To >= e.Stored.From && (unsure || e.Seq <= c.LastSeq)
	})
	deletesEntry := func(c history.Change) bool {
		confirmed := c.Seen
		return c.Kind == history.ChangeDeleted && confirmed && e.Stored.To < c.From
	}
	// A recreated stream may get the message again, from a mirror or source or from a retry.
	mayBeStoredAgain := e.IsCopy() || !e.AtMostOnce
	return !mayBeStoredAgain && !restored && slices.ContainsFunc(s.changes, deletesEntry)
}

// Purged reports whether a purge has certainly removed an entry. Sequences are reused after a reset
// (a deletion or rollback of the stream), so only entries and purges after the last reset count.
func (s *Stream) Purged(e *Entry) bool {
	resets := s.resets()
	if e.Subject == "" || e.Incarnation != len(resets) { // an unknown subject cannot be matched to a filter
		return false
	}
	for c := range s.purges.of(e) {
		afterLastReset := len(resets) == 0 || resets[len(resets)-1].To < c.To
		confirmed, certainlyPurgedUpTo := c.Seen, c.SureSeq
		if afterLastReset && confirmed && e.Seq <= certainlyPurgedUpTo && c.Removes(e.Seq, e.Subject) {
			return true
		}
	}
	return false
}

// MustBeConsumed reports whether retention must have removed an entry before the read-back, the final
// read of the whole stream. In a work queue, a consumer must have finished with the entry
// [semantics.RemovalGrace] earlier. In an interest stream, every consumer that may select it must
// have.
func (s *Stream) MustBeConsumed(e *Entry) bool {
	during := since(e.Stored.From)
	ackDeadline := s.ReadBack.At - semantics.RemovalGrace
	retention := s.Configs.Latest().Retention
	if !s.Configs.Always(during, func(c *streamConfig) bool { return c.RemovesOnAck() && c.Retention == retention }) {
		return false
	}
	acked := false // some consumer that had to select e has finished with it
	// An interest stream may keep e if it has unrecorded readers (s.Shared), if e is too new, or if a mirror or source
	// may want e. The loop adds the consumers that have not finished with e.
	mayHaveInterest := s.Shared || e.Stored.To > ackDeadline || s.MayBeCopied(e.Subject)
	for _, c := range s.Consumers {
		doneAt := int64(forever)
		if c.OnlyTestReaders { // only then does the history have all of the consumer's acks
			doneAt = c.doneAt(e)
		}
		done := doneAt <= ackDeadline
		if done && !acked {
			acked = c.MustSelect(e, doneAt)
		}
		// Deleting a consumer releases its messages. Updating its filters may not.
		if !done && !mayHaveInterest {
			stillExists := c.State != nil
			mayHaveInterest = stillExists && c.MaySelect(e.Subject, during)
		}
	}
	switch retention {
	case semantics.WorkQueue:
		return acked
	case semantics.Interest:
		return !mayHaveInterest
	}
	return false
}

// Overdue reports whether an entry must have expired by the time at: its lifetime ended at least
// [semantics.ExpiryGrace] earlier, that grace period was stable, and no clock fault had begun.
func (s *Stream) Overdue(e *Entry, at int64) bool {
	grace := span(at-semantics.ExpiryGrace, at)
	afterClockFault := s.unstable.HasClockFault() && at >= s.unstable.ClockFaults.From
	if afterClockFault || s.Unstable(grace) { // a wrong timestamp also delays later expiry
		return false
	}
	return s.Configs.Always(grace, func(c *streamConfig) bool {
		mayStay := c.AllowTTL && !e.knowsTTL()
		longestLifetime := c.Lifetime(e.ttl).Most
		return !mayStay && saturatingAdd(e.Stored.To, longestLifetime) < grace.From
	})
}

// expiredBy returns a time by which an entry has certainly expired, or forever.
func (s *Stream) expiredBy(e *Entry) int64 {
	due := saturatingAdd(e.Stored.To, s.Configs.Latest().Lifetime(e.ttl).Most)
	// A fault resets the expiry timer, so wait for a whole grace period without one.
	if at := s.unstable.FirstGap(saturatingAdd(due, 1), semantics.ExpiryGrace).To; at < forever && s.Overdue(e, at) {
		return at
	}
	return forever
}

// consumedBy returns a time by which work-queue or interest retention has certainly removed an
// entry, or forever. After an ack in an unstable period, the removal may take minutes, so the
// result is forever.
func (s *Stream) consumedBy(e *Entry) int64 {
	during := since(e.Stored.From)
	doneAt := e.Stored.To
	if !s.Configs.Always(during, (*streamConfig).RemovesOnAck) || s.MayBeCopied(e.Subject) {
		return forever
	}
	// An interest stream removes a message that no consumer selects. A work queue keeps it.
	removable := s.Configs.Latest().Retention == semantics.Interest
	for _, c := range s.Consumers {
		if c.MaySelect(e.Subject, during) {
			removable = true
			doneAt = max(doneAt, cmp.Or(c.responses[e].ackedAt, forever)) // forever without a known ack
		}
	}
	by := saturatingAdd(doneAt, semantics.RemovalGrace)
	if !removable || s.Unstable(span(e.Stored.From, by)) {
		return forever
	}
	return by
}
