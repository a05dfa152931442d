package compare

import (
	"cmp"
	"slices"
)

// span is the sequences from First to Last.
type span struct {
	First uint64 `json:"f"`
	Last  uint64 `json:"l"`
}

// endless is beyond all sequences, and does not overflow.
const endless = 1 << 63

// spans is a set of sequences. Its parts are in order, and do not touch.
type spans []span

// add takes a span that begins no earlier than the last one.
func (s *spans) add(first, last uint64) {
	switch n := len(*s); {
	case first > last:
	case n > 0 && first <= (*s)[n-1].Last+1:
		(*s)[n-1].Last = max((*s)[n-1].Last, last)
	default:
		*s = append(*s, span{first, last})
	}
}

// union also takes spans in any order.
func union(sets ...spans) (out spans) {
	all := slices.Concat(sets...)
	slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.First, b.First) })
	for _, x := range all {
		out.add(x.First, x.Last)
	}
	return out
}

func (s spans) without(other spans) (out spans) {
	for _, x := range s {
		for ; len(other) > 0 && other[0].First <= x.Last; other = other[1:] {
			if other[0].First > x.First {
				out.add(x.First, other[0].First-1)
			}
			if x.First = max(x.First, other[0].Last+1); x.First > x.Last {
				break
			}
		}
		out.add(x.First, x.Last)
	}
	return out
}

func (s spans) all(yield func(uint64) bool) {
	for _, x := range s {
		for seq := x.First; seq <= x.Last; seq++ {
			if !yield(seq) {
				return
			}
		}
	}
}

// pop removes the first sequence.
func (s *spans) pop() uint64 {
	seq := (*s)[0].First
	(*s)[0].First++
	if seq == (*s)[0].Last {
		*s = (*s)[1:]
	}
	return seq
}

// sample returns both ends of the last spans. Old messages may be about to expire.
func (s spans) sample() (out spans) {
	const parts, ends = 256, 16
	for _, x := range s[max(len(s)-parts, 0):] {
		n := min(ends-1, x.Last-x.First)
		out.add(x.First, x.First+n)
		out.add(x.Last-n, x.Last)
	}
	return out
}
