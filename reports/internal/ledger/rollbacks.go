package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
)

// This file finds the moments at which a stream lost its end, or vanished, although nothing deleted it.

// A Rollback is a moment at which a stream's sequences went back behind one that it had acknowledged.
type Rollback struct {
	Span // from the last ack before it until it showed

	Reached uint64 // the highest sequence before it
	Next    uint64 // the first one after it
}

// A tip says that a sequence was the stream's next one, at some moment of a span.
type nextSeqSample struct {
	Span
	next  uint64
	acked bool // a publish got that sequence
}

// nextSeqSamples are in the order in which they ended.
func (s *Stream) nextSeqSamples() []nextSeqSample {
	all := make([]nextSeqSample, 0, len(s.Writes))
	for _, op := range s.Writes {
		if op.Outcome == history.OK && op.Seq != 0 && !op.Dup {
			all = append(all, nextSeqSample{span(op.Invoke, op.Complete), op.Seq, true})
		}
	}
	for _, v := range s.Inventories {
		if s.isCurrent(v) {
			all = append(all, nextSeqSample{span(v.Asked, v.At), v.Last + 1, false})
		}
	}
	slices.SortStableFunc(all, func(a, b nextSeqSample) int { return cmp.Compare(a.To, b.To) })
	return all
}

func (s *Stream) findRollbacks() {
	var rising []nextSeqSample // the acks that have raised the highest sequence
	for _, t := range s.nextSeqSamples() {
		n := sort.Search(len(rising), func(i int) bool { return rising[i].To >= t.From })
		if n > 0 && t.next <= rising[n-1].next {
			if before := rising[n-1]; !s.mayBeDeleted(span(before.From, t.To)) {
				s.Rollbacks = append(s.Rollbacks, Rollback{span(before.To, t.To), before.next, t.next})
			}
			rising = nil
		}
		if t.acked && (len(rising) == 0 || t.next > rising[len(rising)-1].next) {
			rising = append(rising, t)
		}
	}
}

// mayBeDeleted reports whether a client may have deleted the stream within a span.
func (s *Stream) mayBeDeleted(during Span) bool {
	return slices.ContainsFunc(s.changes, func(c history.Change) bool {
		return c.Kind == history.ChangeDeleted && s.effectSpan(c).Overlaps(during)
	})
}

// Took reports whether the rollback has taken the sequence of an entry.
func (r Rollback) Took(e *Entry) bool { return e.Link == nil && e.Seq >= r.Next && e.To < r.To }

// BeganAgain reports whether the rollback went back to the stream's start. Other writers, or publishes without an
// response, may have taken the first sequences. It is false in a record without inventories.
func (s *Stream) BeganAgain(r Rollback) bool {
	if len(s.Inventories) == 0 {
		return false
	}
	first := max(s.Configs.Latest().FirstSeq, 1)
	return r.Next <= first || slices.ContainsFunc(s.Inventories, func(v history.Inventory) bool {
		return v.Status == history.StreamFound && r.Has(v.Asked) && v.Last < first
	})
}

// Harms reports whether the rollback has taken more than jobs that were done.
func (s *Stream) Harms(r Rollback) bool {
	return slices.ContainsFunc(s.Entries, func(e *Entry) bool { return r.Took(e) && !s.mayBeConsumed(e) })
}

// findRolledBack dates the absence of what rollbacks took. That was before the first message of the new sequences,
// which therefore replaces none of them.
func (s *Stream) findRolledBack() {
	for _, r := range s.Rollbacks {
		at := r.To
		for _, e := range s.Entries {
			if e.To >= r.To && e.From > r.From {
				at = min(at, e.From-1)
			}
		}
		for _, e := range s.Entries {
			if r.Took(e) {
				e.markMissing(at)
				e.rolledBack = true
			}
		}
	}
}

// Vanished returns when the stream was last there, and when it was first missed for good. It returns false if the
// stream exists at the end, or if a client may have deleted it.
func (s *Stream) Vanished() (Span, bool) {
	if !s.vanished() {
		return Span{}, false
	}
	during := span(0, s.Last.At)
	for _, op := range s.Writes {
		if op.Outcome == history.OK {
			during.From = max(during.From, op.Invoke)
		}
	}
	for _, v := range slices.Backward(s.Inventories) {
		switch {
		case v.Asked <= during.From:
		case v.Status == history.StreamFound:
			during.From = v.Asked
		case v.Status == history.StreamAbsent:
			during.To = v.At
		}
	}
	return during, true
}
