package seqset_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

func TestSpansAreSets(t *testing.T) {
	of := func(bits uint64) (s seqset.Set) {
		for seq := range uint64(64) {
			if bits>>seq&1 == 1 {
				s.Add(seq, seq)
			}
		}
		return s
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		a, b := random.Uint64(), random.Uint64()
		inserted := of(a)
		for _, x := range slices.Backward(of(b)) {
			inserted.Insert(x)
		}
		state, single := &server.StreamReplicatedState{FirstSeq: 2, LastSeq: 61}, new(avl.SequenceSet)
		for _, x := range of(a) {
			state.Deleted = append(state.Deleted, &server.DeleteRange{First: x.First, Num: x.Last - x.First + 1})
		}
		for seq := range of(b).All {
			single.Insert(seq)
		}
		state.Deleted = append(state.Deleted, single)
		if held := seqset.Held(state); !slices.Equal(held, of((1<<62-1<<2)&^a&^b)) {
			t.Fatalf("deleting %v and %v leaves %v", of(a), of(b), held)
		}
		removed := of(a)
		for seq := range of(b).All {
			removed.Remove(seq)
		}
		if !slices.Equal(removed, of(a&^b)) {
			t.Fatalf("removing %v from %v leaves %v", of(b), of(a), removed)
		}
		if !slices.Equal(inserted, of(a|b)) || !slices.Equal(of(a).Intersect(of(b)), of(a&b)) ||
			of(a).Has(b%64) != (a>>(b%64)&1 == 1) ||
			!slices.Equal(seqset.Union(of(a), of(b)), of(a|b)) || !slices.Equal(of(a).Without(of(b)), of(a&^b)) {
			t.Fatalf("wrong for %v and %v", of(a), of(b))
		}
	}
}
