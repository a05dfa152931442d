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
	if s.Has(seq) {
		i := s.search(seq)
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

// Union also takes spans in any order.
func Union(sets ...Set) (out Set) {
	all := slices.Concat(sets...)
	slices.SortFunc(all, func(a, b Span) int { return cmp.Compare(a.First, b.First) })
	for _, x := range all {
		out.Add(x.First, x.Last)
	}
	return out
}

// Without returns the difference.
func (s Set) Without(other Set) (out Set) {
	for _, x := range s {
		for ; len(other) > 0 && other[0].First <= x.Last; other = other[1:] {
			if other[0].First > x.First {
				out.Add(x.First, other[0].First-1)
			}
			if x.First = max(x.First, other[0].Last+1); x.First > x.Last {
				break
			}
		}
		out.Add(x.First, x.Last)
	}
	return out
}

// Within returns the intersection.
func (s Set) Within(other Set) Set { return s.Without(s.Without(other)) }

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
	var deleted Set
	for _, block := range s.Deleted {
		var part Set
		if first, last, n := block.State(); n == last-first+1 {
			part.Add(first, last)
		} else {
			block.Range(func(seq uint64) bool { part.Add(seq, seq); return true })
		}
		deleted = append(deleted, part...)
	}
	return Set{{max(s.FirstSeq, 1), s.LastSeq}}.Without(Union(deleted))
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
