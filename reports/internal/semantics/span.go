// Package semantics has the rules of JetStream that all judges share: what a configuration means, when
// a message may be gone, and in which times a fault disturbs the cluster.
//
//	the wire                          ──> package model  ──┐
//	operations, traffic and read-back ──> package ledger ──┴──> semantics
//
// An excuse is about one message, and needs evidence. An option or a fault alone exempts nothing.
package semantics

import (
	"cmp"
	"math"
	"slices"
)

// Forever is a time after the end of every record.
const Forever = math.MaxInt64

// Span is the time within which something happened, in ns of the record. It cannot have happened
// before From, and it has certainly happened by To. To is Forever if it may never have.
type Span struct{ From, To int64 }

// Between returns the time with these two ends.
func Between(from, to int64) Span { return Span{from, to} }

// Since returns the time from t on.
func Since(t int64) Span { return Span{t, Forever} }

// Before reports whether s certainly happened before o can have.
func (s Span) Before(o Span) bool { return s.To < o.From }

// Overlaps reports whether the two have a moment in common.
func (s Span) Overlaps(o Span) bool { return s.From <= o.To && o.From <= s.To }

// Has reports whether t is in the span.
func (s Span) Has(t int64) bool { return s.From <= t && t <= s.To }

// Later returns t+d, or Forever if either is.
func Later(t, d int64) int64 {
	if t == Forever || d >= Forever-max(t, 0) {
		return Forever
	}
	return t + d
}

// Spans must be merged before they are asked.
type Spans []Span

// Merged sorts them, and joins those that overlap.
func (ss Spans) Merged() (out Spans) {
	slices.SortFunc(ss, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range ss {
		if last := len(out) - 1; last >= 0 && s.From <= out[last].To {
			out[last].To = max(out[last].To, s.To)
		} else {
			out = append(out, s)
		}
	}
	return out
}

// From returns those that do not end before t.
func (ss Spans) From(t int64) Spans {
	i, _ := slices.BinarySearchFunc(ss, t, func(s Span, t int64) int { return cmp.Compare(s.To, t) })
	return ss[i:]
}

// Overlap reports whether one of them overlaps s.
func (ss Spans) Overlap(s Span) bool {
	later := ss.From(s.From)
	return len(later) > 0 && later[0].From <= s.To
}

// Have reports whether t is in one of them.
func (ss Spans) Have(t int64) bool { return ss.Overlap(Span{t, t}) }

// Outside returns how much of the time between two moments is in none of them.
func (ss Spans) Outside(from, to int64) int64 {
	length := to - from
	for _, s := range ss.From(from) {
		if s.From >= to {
			break
		}
		length -= min(s.To, to) - max(s.From, from)
	}
	return length
}

// LongestGap is the longest part of within that none of them touches.
func (ss Spans) LongestGap(within Span) (longest int64) {
	for _, s := range ss.From(within.From) {
		if s.From > within.To {
			break
		}
		longest, within.From = max(longest, s.From-within.From), s.To
	}
	return max(longest, within.To-within.From)
}

// FirstGap returns the first span from t on that has a length, and that none of them touches.
func (ss Spans) FirstGap(t, length int64) Span {
	for _, s := range ss {
		if s.Overlaps(Span{t, Later(t, length)}) {
			t = Later(s.To, 1)
		}
	}
	return Span{t, Later(t, length)}
}
