package semantics

import (
	"cmp"
	"math"
	"slices"
)

// Forever is a time later than the end of every history.
const Forever = math.MaxInt64

// Span bounds the time of an event. The event cannot have happened before From, and has certainly
// happened by To. To is Forever if it may never have happened. A Span is also used as a closed
// interval.
type Span struct{ From, To int64 }

// Between returns the span [from, to].
func Between(from, to int64) Span { return Span{from, to} }

// Since returns the span [t, Forever].
func Since(t int64) Span { return Span{t, Forever} }

// Before reports whether s certainly happened before o can have.
func (s Span) Before(o Span) bool { return s.To < o.From }

// Overlaps reports whether s and o have a moment in common.
func (s Span) Overlaps(o Span) bool { return s.From <= o.To && o.From <= s.To }

// Has reports whether t is in the span.
func (s Span) Has(t int64) bool { return s.From <= t && t <= s.To }

// SaturatingAdd returns t+d, saturating at Forever.
func SaturatingAdd(t, d int64) int64 {
	if t == Forever || d >= Forever-max(t, 0) {
		return Forever
	}
	return t + d
}

// Spans is a set of intervals. Its query methods require the intervals to be sorted and disjoint,
// as [Spans.Merged] returns them.
type Spans []Span

// Merged returns the spans sorted, with overlapping spans joined. It sorts ss in place.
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

// From returns the spans that end at or after t.
func (ss Spans) From(t int64) Spans {
	i, _ := slices.BinarySearchFunc(ss, t, func(s Span, t int64) int { return cmp.Compare(s.To, t) })
	return ss[i:]
}

// Overlap reports whether any of the spans overlaps s.
func (ss Spans) Overlap(s Span) bool {
	later := ss.From(s.From)
	return len(later) > 0 && later[0].From <= s.To
}

// Contain reports whether any of the spans contains t.
func (ss Spans) Contain(t int64) bool { return ss.Overlap(Span{t, t}) }

// UncoveredTime returns how much of the time between from and to is covered by no span.
func (ss Spans) UncoveredTime(from, to int64) int64 {
	length := to - from
	for _, s := range ss.From(from) {
		if s.From >= to {
			break
		}
		length -= min(s.To, to) - max(s.From, from)
	}
	return length
}

// LongestGap returns the length of the longest part of within that no span covers.
func (ss Spans) LongestGap(within Span) (longest int64) {
	for _, s := range ss.From(within.From) {
		if s.From > within.To {
			break
		}
		longest = max(longest, s.From-within.From)
		within.From = s.To
	}
	return max(longest, within.To-within.From)
}

// FirstGap returns the earliest interval of the given length that starts at or after t and overlaps
// no span.
func (ss Spans) FirstGap(t, length int64) Span {
	for _, s := range ss {
		if s.Overlaps(Span{t, SaturatingAdd(t, length)}) {
			t = SaturatingAdd(s.To, 1)
		}
	}
	return Span{t, SaturatingAdd(t, length)}
}
