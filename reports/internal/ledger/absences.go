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

// Excuse returns why an entry may be missing at the given time, or NoReason if it must be present.
func (s *Stream) Excuse(e *Entry, at int64) Reason {
	switch {
	case s.mayBeConsumed(e):
		return Consumed
	case e.Kept <= at:
		return e.removedBy
	case at >= s.Last.At && !s.Exists() && !s.vanished():
		return Deleted
	}
	return NoReason
}

// MustHold reports whether an entry must have been read back.
func (s *Stream) MustHold(e *Entry) bool { return e.Sure && s.Excuse(e, s.Drain.At) == NoReason }

// Absence is the time at which the history first shows that a message is missing, and the reason
// that applied at that time.
type Absence struct {
	At     int64
	Reason Reason
}

// Absence returns when and why an entry that is not in the read-back went missing.
func (s *Stream) Absence(e *Entry) Absence {
	at := cmp.Or(e.missedAt, s.Drain.At)
	next := e.successor
	sequenceReused := next != nil && e.Link == nil && s.hasKnownPosition(e) && s.hasKnownPosition(next)
	if sequenceReused && !s.mayBeConsumed(e) {
		return Absence{min(at, next.To), NoReason} // no limit frees a sequence for reuse
	}
	return Absence{at, s.Excuse(e, at)}
}

// Lost reports whether a stored entry went missing without a reason.
func (s *Stream) Lost(e *Entry) bool { return e.Sure && !e.Present && s.Absence(e).Reason == NoReason }

// Excused counts, by reason, the missing messages that were stored or selected for copying, and for
// which include returns true.
func (s *Stream) Excused(include func(*Entry) bool) Excuses {
	excused := Excuses{}
	for _, e := range s.Entries {
		if (e.Sure || e.selected) && include(e) && !s.holds(e.Value) {
			reason := s.Absence(e).Reason
			if !e.Sure {
				reason = cmp.Or(reason, NotCopied)
			}
			excused[reason]++
		}
	}
	return excused
}

// Lookups yields the stream's successful lookups in stable periods. In an unstable period, a
// deposed leader may have responded.
func (s *Stream) Lookups(yield func(*history.Op) bool) {
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		if op.Kind == history.Lookup && op.Target == s.Target && op.Outcome == history.OK &&
			!s.Troubled(span(op.Invoke, op.Complete)) && !yield(op) {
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
		for _, e := range remaining.take(op.Prev, cmp.Or(op.Seq, math.MaxUint64), wasStored) {
			if !yield(e, op) {
				return
			}
		}
	}
}

// MustFind reports whether a lookup had to find an entry.
func (s *Stream) MustFind(e *Entry, op *history.Op) bool {
	return !e.rolledBack && s.storedBefore(e, op.Invoke) && s.Excuse(e, op.Complete) == NoReason
}

// storedBefore reports whether a published message certainly had its sequence before the given
// time. Copied entries of earlier incarnations are excluded, because a recreated copy assigns new
// sequences.
func (s *Stream) storedBefore(e *Entry, at int64) bool {
	return e.To < at && e.Op != nil && (e.Link == nil || e.Epoch == len(s.resets()))
}

// markMissing records that the entry was missing at the given time, and keeps the earliest such
// time.
func (e *Entry) markMissing(at int64) { e.missedAt = min(cmp.Or(e.missedAt, at), at) }

// findAbsences sets each entry's missedAt from rollbacks, inventories, lookups and an earlier
// read-back.
func (s *Stream) findAbsences() {
	s.findRolledBack()
	s.findMissedInInventories()
	if vanished, ok := s.Vanished(); ok {
		for _, e := range s.Entries {
			e.markMissing(vanished.To)
		}
	}
	for e, op := range s.Misses {
		if e.Link == nil { // a copy may get it again
			e.markMissing(min(op.Complete, s.Drain.At))
		}
	}
	s.findMissedCopies()
	// If the stream was read back more than once, the first read-back is evidence too.
	h := s.History
	i := slices.IndexFunc(h.Drains, func(d history.Drain) bool { return d.Target == s.Target })
	if i < 0 || !h.Drains[i].Complete || h.Drains[i].At >= s.Drain.At {
		return
	}
	first, had := h.Drains[i], map[uint64]bool{}
	for _, it := range h.Items {
		if it.Target == s.Target && len(had) < first.Items {
			had[it.Seq] = true
		}
	}
	for _, e := range s.Entries {
		if e.Link == nil && !had[e.Seq] && s.storedBefore(e, first.At) {
			e.markMissing(first.At)
		}
	}
}

// Expiring counts the read-back messages that may have expired within a span in which the stream's
// first sequence advanced from "from" to "to". Only a per-message TTL can remove a later sequence.
func (s *Stream) Expiring(during Span, from, to uint64) Excuses {
	expiring := Excuses{}
	for _, e := range s.Entries {
		switch {
		case !e.Present || e.Seq < from:
		case e.Op == nil && s.mayReachOwnTTL(e, during):
			expiring[TTL]++
		case s.earliestExpiry(e) <= during.To && (e.Seq < to || e.expiryReason() == TTL && e.goneBy > during.From):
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
	ends := s.item(e.Seq).Expires
	return ends != 0 && s.trouble.Expires(0, ends) <= during.To
}
