// Package seqset implements sets of stream sequence numbers, stored as sorted ranges. It is compact for sets that
// consist of a few long runs, such as the messages in a stream.
package seqset

import (
	"cmp"
	"slices"
	"sort"

	"github.com/nats-io/nats-server/v2/server"
)

// A Span is the range of sequences from First to Last, inclusive.
type Span struct {
	First uint64 `json:"f"`
	Last  uint64 `json:"l"`
}

// MaxSeq is an upper bound for open-ended ranges. It exceeds every real sequence, and adding 1 does not overflow.
const MaxSeq = 1 << 63

// A Set is a set of sequences. Its spans are sorted, and neither overlap nor adjoin.
type Set []Span

// Range returns the sequences from first to last, inclusive. The set is empty if first > last.
func Range(first, last uint64) (s Set) {
	s.Add(first, last)
	return s
}

// Add appends the sequences from first to last. first must not precede the start of the set's last span; use Insert
// otherwise. Add does nothing if first > last.
func (s *Set) Add(first, last uint64) {
	switch n := len(*s); {
	case first > last:
	case n > 0 && first <= (*s)[n-1].Last+1:
		(*s)[n-1].Last = max((*s)[n-1].Last, last)
	default:
		*s = append(*s, Span{first, last})
	}
}

// Insert adds a span at any position, merging it with the spans that it overlaps or adjoins.
func (s *Set) Insert(x Span) {
	from := s.search(max(x.First, 1) - 1) // includes a span that ends just before x; max prevents an underflow
	to := from
	for ; to < len(*s) && (*s)[to].First <= x.Last+1; to++ {
		x = Span{min(x.First, (*s)[to].First), max(x.Last, (*s)[to].Last)}
	}
	*s = slices.Replace(*s, from, to, x)
}

// Remove removes a sequence, in place.
func (s *Set) Remove(seq uint64) {
	if i := s.search(seq); i < len(*s) && (*s)[i].First <= seq {
		*s = slices.Replace(*s, i, i+1, (*s)[i:i+1].Without(Set{{seq, seq}})...)
	}
}

// search returns the index of the first span that ends at or after seq, or len(s) if there is none.
func (s Set) search(seq uint64) int {
	return sort.Search(len(s), func(i int) bool { return s[i].Last >= seq })
}

// Has reports whether a sequence is in the set.
func (s Set) Has(seq uint64) bool {
	i := s.search(seq)
	return i < len(s) && s[i].First <= seq
}

// Len returns the number of sequences in the set.
func (s Set) Len() (n uint64) {
	for _, x := range s {
		n += x.Last - x.First + 1
	}
	return n
}

// From returns the spans that end at or after seq, as a subslice of s. The first of them may start before seq.
func (s Set) From(seq uint64) Set {
	if len(s) == 0 || s[0].Last >= seq {
		return s
	}
	end := 2 // exponential search, because the result is usually near the start
	for end < len(s) && s[end-1].Last < seq {
		end *= 2
	}
	return s[s[:min(end, len(s))].search(seq):]
}

// Union returns the union of the sets. Their spans may be unsorted and may overlap.
func Union(sets ...Set) Set {
	all := slices.Concat(sets...)
	slices.SortFunc(all, func(a, b Span) int { return cmp.Compare(a.First, b.First) })
	// Merge in place: out never grows past the span that is being read.
	out := all[:0]
	for _, x := range all {
		out.Add(x.First, x.Last)
	}
	return out
}

// build returns the set of the spans that the callback adds in order. It runs the callback twice, first to count the
// spans, so that it allocates only once. That matters for a key-value bucket, which can have a span for every other
// key: growing a slice by appending allocates about five times its final size.
func build(spans func(add func(first, last uint64))) Set {
	n := 0
	spans(func(first, last uint64) {
		if first <= last {
			n++
		}
	})
	out := slices.Grow(Set(nil), n)
	spans(out.Add)
	return out
}

// Without returns the sequences that are in s but not in other.
func (s Set) Without(other Set) Set {
	return build(func(add func(first, last uint64)) {
		rest := other
		for _, x := range s {
			rest = rest.From(x.First)
			for i := 0; i < len(rest) && rest[i].First <= x.Last; i++ {
				if rest[i].First > x.First {
					add(x.First, rest[i].First-1)
				}
				x.First = rest[i].Last + 1 // continue after the removed span
			}
			add(x.First, x.Last)
		}
	})
}

// Intersect returns the sequences that are in both s and other.
func (s Set) Intersect(other Set) Set {
	return build(func(add func(first, last uint64)) {
		rest := other
		for _, x := range s {
			rest = rest.From(x.First)
			for i := 0; i < len(rest) && rest[i].First <= x.Last; i++ {
				add(max(x.First, rest[i].First), min(x.Last, rest[i].Last))
			}
		}
	})
}

// All yields the sequences in order.
func (s Set) All(yield func(uint64) bool) {
	for _, x := range s {
		for seq := x.First; seq <= x.Last; seq++ {
			if !yield(seq) {
				return
			}
		}
	}
}

// Pop removes and returns the lowest sequence. The set must not be empty.
func (s *Set) Pop() uint64 {
	seq := (*s)[0].First
	(*s)[0].First++
	if seq == (*s)[0].Last {
		*s = (*s)[1:]
	}
	return seq
}

// Sample returns a subset of bounded size: the sequences at both ends of each of the last spans. It prefers the last
// spans because older messages may be about to expire.
func (s Set) Sample() (out Set) {
	const maxSpans, perEnd = 256, 16
	for _, x := range s[max(len(s)-maxSpans, 0):] {
		n := min(perEnd-1, x.Last-x.First)
		out.Add(x.First, x.First+n)
		out.Add(x.Last-n, x.Last)
	}
	return out
}

// Held returns the sequences of the messages that exist according to a stream state: FirstSeq to LastSeq, minus the
// deleted sequences.
func Held(s *server.StreamReplicatedState) Set {
	var unordered Set // deleted ranges that are listed out of order
	held := build(func(add func(first, last uint64)) {
		next := max(s.FirstSeq, 1) // the first sequence that is neither added nor skipped yet
		skip := func(first, last uint64) {
			if first < next {
				unordered = append(unordered, Span{first, last})
			} else {
				add(next, min(first-1, s.LastSeq))
			}
			next = max(next, last+1)
		}
		for _, block := range s.Deleted {
			if first, last, n := block.State(); n == last-first+1 { // one contiguous range
				skip(first, last)
			} else {
				block.Range(func(seq uint64) bool { skip(seq, seq); return true })
			}
		}
		add(next, s.LastSeq)
	})
	if len(unordered) > 0 {
		return held.Without(Union(unordered))
	}
	return held
}

// InStore returns the sequences of the messages that are currently in a store.
func InStore(store server.StreamStore) (Set, error) {
	encoded, err := store.EncodedStreamState(0 /* failed */, false /* withSources */)
	if err != nil {
		return nil, err
	}
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return nil, err
	}
	return Held(state), nil
}
