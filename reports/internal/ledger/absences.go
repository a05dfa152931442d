package ledger

import (
	"cmp"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file decides whether a missing message is lost. The message needs a reason that applies to
// it, and that already applied when it was first seen to be missing. Checking only at the read-back
// would hide losses, because max_age or a limit may have removed the message by then anyway.
//
// For example, a message is stored at 10s under a max_age of 60s. If a read misses it at 30s, it is lost. If
// only the read-back at 100s misses it, max_age explains that.
//
// The read-back (a [history.Drain]) is the harness's read of the whole stream at the end of the run. Earlier evidence
// comes from lookups, which read the first message at or after a sequence, and from inventories, in which the leader
// lists the sequences that the stream holds.
//
// An [Entry] is one message. It is a copy (IsCopy) if the stream mirrored or sourced it from another stream. An
// incarnation is one lifetime of the stream, after which its sequences start over.

// AbsenceReason returns why an entry may be missing at the given time, or NoReason if it must be present.
func (s *Stream) AbsenceReason(e *Entry, at int64) Reason {
	switch {
	case s.mayBeConsumed(e), s.mayHaveLostInterest(e, at): // by work-queue or interest retention
		return Consumed
	case e.KeptUntil <= at: // something else, such as a limit, may have removed it by then
		return e.removalReason
	// The stream was gone at the last check (Final), and an operator action may have deleted it. A stream that is gone
	// without such an action has vanished, which is no reason.
	case at >= s.Final.At && !s.Exists() && !s.vanished():
		return Deleted
	}
	return NoReason
}

// MustHold reports whether an entry must have been read back.
func (s *Stream) MustHold(e *Entry) bool {
	return e.SurelyStored && s.AbsenceReason(e, s.ReadBack.At) == NoReason
}

// Absence is the time at which the history first shows that a message is missing, and the reason
// that applied at that time.
type Absence struct {
	At     int64
	Reason Reason
}

// Absence returns when and why an entry that is not in the read-back went missing.
func (s *Stream) Absence(e *Entry) Absence {
	at := cmp.Or(e.missedAt, s.ReadBack.At) // missedAt is 0 if nothing missed the entry before the read-back
	next := e.successor                     // the message that later got the same sequence
	sequenceReused := next != nil && !e.IsCopy() && s.hasKnownPosition(e) && s.hasKnownPosition(next)
	if sequenceReused && !s.mayBeConsumed(e) {
		return Absence{At: min(at, next.Stored.To), Reason: NoReason} // no limit frees a sequence for reuse
	}
	return Absence{At: at, Reason: s.AbsenceReason(e, at)}
}

// Lost reports whether a stored entry went missing without a reason.
func (s *Stream) Lost(e *Entry) bool {
	return e.SurelyStored && !e.InReadBack && s.Absence(e).Reason == NoReason
}

// CountAbsences counts, by reason, the missing messages for which include returns true. It covers the messages that
// were certainly stored, and those that a mirror or source had to copy if the origin kept them long enough (selected).
func (s *Stream) CountAbsences(include func(*Entry) bool) ReasonCounts {
	counts := ReasonCounts{}
	for _, e := range s.Entries {
		if (e.SurelyStored || e.selected) && include(e) && !s.holds(e.Value) {
			reason := s.Absence(e).Reason
			if !e.SurelyStored {
				reason = cmp.Or(reason, NotCopied)
			}
			counts[reason]++
		}
	}
	return counts
}

// Lookups yields the stream's successful lookups, except those in an unstable period (the time around a fault or
// restart), in which a deposed leader may have responded.
func (s *Stream) Lookups(yield func(*history.Op) bool) {
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		successfulLookup := op.Kind == history.Lookup && op.Target == s.Target && op.Outcome == history.OK
		if !successfulLookup || s.Unstable(span(op.Invoke, op.Complete)) {
			continue
		}
		if !yield(op) {
			return
		}
	}
}

// Misses yields each entry that a lookup skipped after it was stored, with the first such lookup.
func (s *Stream) Misses(yield func(*Entry, *history.Op) bool) {
	lookups := slices.SortedStableFunc(s.Lookups, func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
	if len(lookups) == 0 {
		return
	}
	remaining := sortedBySequence(s.Entries)
	for _, op := range lookups {
		wasStored := func(e *Entry) bool { return s.storedBefore(e, op.Invoke) }
		requested := op.Prev
		found := cmp.Or(op.Seq, math.MaxUint64) // a lookup that found nothing skipped all later sequences
		// The lookup skipped the sequences from requested up to found. Each entry is taken only once.
		for _, e := range remaining.take(requested, found, wasStored) {
			if !yield(e, op) {
				return
			}
		}
	}
}

// MustFind reports whether a lookup had to find an entry.
func (s *Stream) MustFind(e *Entry, op *history.Op) bool {
	return !e.rolledBack && s.storedBefore(e, op.Invoke) && s.AbsenceReason(e, op.Complete) == NoReason
}

// storedBefore reports whether a published message certainly had its sequence before the given
// time. Copied entries of earlier incarnations are excluded, because a recreated copy assigns new
// sequences.
func (s *Stream) storedBefore(e *Entry, at int64) bool {
	return e.Stored.To < at && e.Publish != nil && (!e.IsCopy() || e.Incarnation == s.lastIncarnation())
}

// markMissing records that the entry was missing at the given time, and keeps the earliest such
// time.
func (e *Entry) markMissing(at int64) { e.missedAt = min(cmp.Or(e.missedAt, at), at) }

// findAbsences sets each entry's missedAt from rollbacks (acked sequences that the stream assigned again), inventories,
// the stream's vanishing, lookups and an earlier read-back.
func (s *Stream) findAbsences() {
	s.findRolledBack()
	s.findMissedInInventories()
	if vanished, ok := s.VanishedDuring(); ok {
		for _, e := range s.Entries {
			e.markMissing(vanished.To)
		}
	}
	for e, op := range s.Misses {
		if !e.IsCopy() { // a mirror or source may fetch it again; findMissedCopies handles those
			e.markMissing(min(op.Complete, s.ReadBack.At))
		}
	}
	s.findMissedCopies()
	s.findMissedInFirstReadBack()
}

// findMissedInFirstReadBack notes the entries that the first read-back lacked, if the stream was read back more than
// once.
func (s *Stream) findMissedInFirstReadBack() {
	h := s.History
	i := slices.IndexFunc(h.Drains, func(d history.Drain) bool { return d.Target == s.Target })
	if i < 0 || !h.Drains[i].Complete || h.Drains[i].At >= s.ReadBack.At {
		return
	}
	first := h.Drains[i]
	heldSeqs := map[uint64]bool{}
	for _, it := range h.Items {
		if it.Target == s.Target && len(heldSeqs) < first.Items { // the first read-back's items come first
			heldSeqs[it.Seq] = true
		}
	}
	for _, e := range s.Entries {
		if !e.IsCopy() && !heldSeqs[e.Seq] && s.storedBefore(e, first.At) {
			e.markMissing(first.At)
		}
	}
}

// CountExpiring counts, by reason, the read-back messages that may have expired within a span. It explains why two
// replicas' reports differ: one has the first sequence oldFirstSeq, and the other newFirstSeq. max_age can have removed
// only the sequences between the two, whereas a per-message TTL can also remove later ones.
func (s *Stream) CountExpiring(during Span, oldFirstSeq, newFirstSeq uint64) ReasonCounts {
	expiring := ReasonCounts{}
	for _, e := range s.Entries {
		ttlMayEndDuring := e.expiryReason() == TTL && e.goneBy > during.From // it need not have expired earlier
		switch {
		case !e.InReadBack || e.Seq < oldFirstSeq: // not in the read-back, or before the range
		case e.Publish == nil && s.mayReachOwnTTL(e, during): // no recorded publish tells its TTL
			expiring[TTL]++
		case s.earliestExpiry(e) <= during.To && (e.Seq < newFirstSeq || ttlMayEndDuring):
			expiring[e.expiryReason()]++
		}
	}
	return expiring
}

// mayReachOwnTTL reports whether the TTL of another writer's message may have ended within a span.
func (s *Stream) mayReachOwnTTL(e *Entry, during Span) bool {
	if !s.Configs.Latest().AllowTTL {
		return false
	}
	if len(s.Inventories) == 0 {
		return true // such a history lacks the headers of other writers' messages
	}
	expiresAt := s.item(e.Seq).Expires // as read back
	return expiresAt != 0 && s.unstable.EarliestExpiry(0, expiresAt) <= during.To
}
