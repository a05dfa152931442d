package ledger

import (
	"cmp"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file has the rule for absences: a message that is missing at some moment needs a reason of its own,
// which holds at that moment.

// Excuse returns why an entry may be missing at a time.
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

// Absence is when the record first shows that a message is missing, and its reason then.
type Absence struct {
	At     int64
	Reason Reason
}

// Absence judges an entry that was not read back at the end.
func (s *Stream) Absence(e *Entry) Absence {
	at := cmp.Or(e.missed, s.Drain.At)
	if next := e.successor; next != nil && e.Link == nil && s.ordered(e) && s.ordered(next) && !s.mayBeConsumed(e) {
		return Absence{min(at, next.To), NoReason} // no limit frees a sequence
	}
	return Absence{at, s.Excuse(e, at)}
}

// Lost reports whether a stored entry went missing without a reason.
func (s *Stream) Lost(e *Entry) bool { return e.Sure && !e.Present && s.Absence(e).Reason == NoReason }

// Excused counts the stored messages that were not read back, by their reasons.
func (s *Stream) Excused(counts func(*Entry) bool) Excuses {
	excused := Excuses{}
	for _, e := range s.Entries {
		if (e.Sure || e.selected) && counts(e) && !s.holds(e.Value) {
			reason := s.Absence(e).Reason
			if !e.Sure {
				reason = cmp.Or(reason, NotCopied)
			}
			excused[reason]++
		}
	}
	return excused
}

// Lookups yields those that are evidence. During a fault a deposed leader may answer.
func (s *Stream) Lookups(yield func(*history.Op) bool) {
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		if op.Kind == history.Lookup && op.Target == s.Target && op.Outcome == history.OK &&
			!s.Troubled(span(op.Invoke, op.Complete)) && !yield(op) {
			return
		}
	}
}

// Misses yields the entries that a lookup went past, each with the first such lookup.
func (s *Stream) Misses(yield func(*Entry, *history.Op) bool) {
	lookups := slices.SortedStableFunc(s.Lookups, func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
	if len(lookups) == 0 {
		return
	}
	open := sortedBySequence(s.Entries)
	for _, op := range lookups {
		wasDue := func(e *Entry) bool { return s.storedBefore(e, op.Invoke) }
		for _, e := range open.take(op.Prev, cmp.Or(op.Seq, math.MaxUint64), wasDue) {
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

// storedBefore reports whether a client's message had its sequence at a time. A copy that is created again gives
// it another one.
func (s *Stream) storedBefore(e *Entry, at int64) bool {
	return e.To < at && e.Op != nil && (e.Link == nil || e.Epoch == len(s.resets()))
}

// miss notes that an entry was missing at a time.
func (e *Entry) miss(at int64) { e.missed = min(cmp.Or(e.missed, at), at) }

// findAbsences notes when the record first shows that each entry is missing. The last read-back may follow minutes
// later, when the entry has expired anyway.
func (s *Stream) findAbsences() {
	s.findRolledBack()
	s.findMissedInInventories()
	if gone, ok := s.Vanished(); ok {
		for _, e := range s.Entries {
			e.miss(gone.To)
		}
	}
	for e, op := range s.Misses {
		if e.Link == nil { // a copy may get it again
			e.miss(min(op.Complete, s.Drain.At))
		}
	}
	s.findMissedCopies()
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
			e.miss(first.At)
		}
	}
}

// Expiring counts the messages that may have expired within a span, in which the first sequence went from one
// number to another. Only a TTL removes a message from the middle.
func (s *Stream) Expiring(during Span, from, to uint64) Excuses {
	due := Excuses{}
	for _, e := range s.Entries {
		switch {
		case !e.Present || e.Seq < from:
		case e.Op == nil && s.mayReachOwnTTL(e, during):
			due[TTL]++
		case s.expires(e) <= during.To && (e.Seq < to || e.life() == TTL && e.gone > during.From):
			due[e.life()]++
		}
	}
	return due
}

// mayReachOwnTTL reports whether the TTL of another writer's message may have ended within a span.
func (s *Stream) mayReachOwnTTL(e *Entry, during Span) bool {
	if !s.Configs.Latest().AllowTTL {
		return false
	}
	if len(s.Inventories) == 0 {
		return true // such a record lacks the headers of other writers
	}
	ends := s.item(e.Seq).Expires
	return ends != 0 && s.trouble.Expires(0, ends) <= during.To
}
