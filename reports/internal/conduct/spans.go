package conduct

import (
	"cmp"
	"slices"
)

// span is a time with both its ends.
type span struct{ from, to int64 }

func (s span) has(t int64) bool { return s.from <= t && t <= s.to }

// spans must be merged before they are asked.
type spans []span

// merged sorts them, and joins those that overlap.
func (ss spans) merged() (out spans) {
	slices.SortFunc(ss, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	for _, s := range ss {
		if last := len(out) - 1; last >= 0 && s.from <= out[last].to {
			out[last].to = max(out[last].to, s.to)
		} else {
			out = append(out, s)
		}
	}
	return out
}

// from returns those that do not end before t.
func (ss spans) from(t int64) spans {
	i, _ := slices.BinarySearchFunc(ss, t, func(s span, t int64) int { return cmp.Compare(s.to, t) })
	return ss[i:]
}

func (ss spans) overlap(s span) bool {
	later := ss.from(s.from)
	return len(later) > 0 && later[0].from <= s.to
}

func (ss spans) have(t int64) bool { return ss.overlap(span{t, t}) }

// longestGap is the longest part of within that none of them touches.
func (ss spans) longestGap(within span) (longest int64) {
	for _, s := range ss.from(within.from) {
		if s.from > within.to {
			break
		}
		longest, within.from = max(longest, s.from-within.from), s.to
	}
	return max(longest, within.to-within.from)
}

// spansBy are spans of each instance.
type spansBy map[string]spans

func (by spansBy) add(instance string, s span) { by[instance] = append(by[instance], s) }

func (by spansBy) merged() spansBy {
	for instance, ss := range by {
		by[instance] = ss.merged()
	}
	return by
}
