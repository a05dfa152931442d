// Package seqset has sets of sequences that consist of few long runs.
package seqset

import (
	"cmp"
	"slices"
	"sort"

	"github.com/nats-io/nats-server/v2/server"
)

// Span is the sequences from First to Last.
type Span struct {
	First uint64 `json:"f"`
	Last  uint64 `json:"l"`
}

// Endless is beyond all sequences, and does not overflow.
const Endless = 1 << 63

// Set is a set of sequences. Its parts are in order, and do not touch.
type Set []Span

// Range is empty if first is beyond last.
func Range(first, last uint64) (s Set) {
	s.Add(first, last)
	return s
}

// Add takes a span that begins no earlier than the last one.
func (s *Set) Add(first, last uint64) {
	switch n := len(*s); {
	case first > last:
	case n > 0 && first <= (*s)[n-1].Last+1:
		(*s)[n-1].Last = max((*s)[n-1].Last, last)
	default:
		*s = append(*s, Span{first, last})
	}
}

// Insert takes a span at any place.
func (s *Set) Insert(x Span) {
	from := s.search(max(x.First, 1) - 1)
	to := from
	for ; to < len(*s) && (*s)[to].First <= x.Last+1; to++ {
		x = Span{min(x.First, (*s)[to].First), max(x.Last, (*s)[to].Last)}
	}
	*s = slices.Replace(*s, from, to, x)
}

// Remove takes a sequence out, in place.
func (s *Set) Remove(seq uint64) {
	if i := s.search(seq); i < len(*s) && (*s)[i].First <= seq {
		*s = slices.Replace(*s, i, i+1, (*s)[i:i+1].Without(Set{{seq, seq}})...)
	}
}

// search returns the first span that reaches a sequence.
func (s Set) search(seq uint64) int {
	return sort.Search(len(s), func(i int) bool { return s[i].Last >= seq })
}

// Has reports whether a sequence is in the set.
func (s Set) Has(seq uint64) bool {
	i := s.search(seq)
	return i < len(s) && s[i].First <= seq
}

// Len counts the sequences.
func (s Set) Len() (n uint64) {
	for _, x := range s {
		n += x.Last - x.First + 1
	}
	return n
}

// From returns the spans that reach a sequence or lie beyond it. It copies nothing.
func (s Set) From(seq uint64) Set {
	if len(s) == 0 || s[0].Last >= seq {
		return s
	}
	end := 2 // most searches end nearby
	for end < len(s) && s[end-1].Last < seq {
		end *= 2
	}
	return s[s[:min(end, len(s))].search(seq):]
}

// Union also takes spans in any order.
func Union(sets ...Set) Set {
	all := slices.Concat(sets...)
	slices.SortFunc(all, func(a, b Span) int { return cmp.Compare(a.First, b.First) })
	out := all[:0]
	for _, x := range all {
		out.Add(x.First, x.Last)
	}
	return out
}

// build calls spans twice, so that it allocates once. A bucket has a span for every other key, and a slice that grows
// allocates five times its size.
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

// Without returns the difference.
func (s Set) Without(other Set) Set {
	return build(func(add func(first, last uint64)) {
		rest := other
		for _, x := range s {
			rest = rest.From(x.First)
			for i := 0; i < len(rest) && rest[i].First <= x.Last; i++ {
				if rest[i].First > x.First {
					add(x.First, rest[i].First-1)
				}
				x.First = rest[i].Last + 1
			}
			add(x.First, x.Last)
		}
	})
}

// Within returns the intersection.
func (s Set) Within(other Set) Set {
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

// Pop removes the first sequence.
func (s *Set) Pop() uint64 {
	seq := (*s)[0].First
	(*s)[0].First++
	if seq == (*s)[0].Last {
		*s = (*s)[1:]
	}
	return seq
}

// Sample returns both ends of the last spans. Old messages may be about to expire.
func (s Set) Sample() (out Set) {
	const parts, ends = 256, 16
	for _, x := range s[max(len(s)-parts, 0):] {
		n := min(ends-1, x.Last-x.First)
		out.Add(x.First, x.First+n)
		out.Add(x.Last-n, x.Last)
	}
	return out
}

// Held returns the sequences of the messages in a stream.
func Held(s *server.StreamReplicatedState) Set {
	var late Set // deletions that come out of order
	held := build(func(add func(first, last uint64)) {
		next := max(s.FirstSeq, 1)
		skip := func(first, last uint64) {
			if first < next {
				late = append(late, Span{first, last})
			} else {
				add(next, min(first-1, s.LastSeq))
			}
			next = max(next, last+1)
		}
		for _, block := range s.Deleted {
			if first, last, n := block.State(); n == last-first+1 {
				skip(first, last)
			} else {
				block.Range(func(seq uint64) bool { skip(seq, seq); return true })
			}
		}
		add(next, s.LastSeq)
	})
	if len(late) > 0 {
		return held.Without(Union(late))
	}
	return held
}

// InStore returns the sequences of the messages that a store has now.
func InStore(store server.StreamStore) (Set, error) {
	encoded, err := store.EncodedStreamState(0, false)
	if err != nil {
		return nil, err
	}
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return nil, err
	}
	return Held(state), nil
}
