package compare

import (
	"bytes"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// tally collects where the replicas of a group disagree. They have numbers, and the leader is first.
type tally struct {
	size     int // of the group, with the replicas that did not answer
	voters   int
	disputes []*dispute
}

// dispute is all sequences at which the replicas split in the same way.
type dispute struct {
	sides []byte // by replica: 0 if it lacks the message; equal numbers for equal messages
	at    seqset.Set
	count int
}

// vote takes what each replica has at a sequence. The sequence 0 stands for their ends.
func (t *tally) vote(seq uint64, sums []uint64) {
	if slices.Min(sums) == slices.Max(sums) {
		return
	}
	sides := make([]byte, len(sums))
	for i, sum := range sums {
		if sum != absent {
			sides[i] = byte(slices.Index(sums, sum) + 1)
		}
	}
	i := slices.IndexFunc(t.disputes, func(d *dispute) bool { return bytes.Equal(d.sides, sides) })
	if i < 0 {
		i, t.disputes = len(t.disputes), append(t.disputes, &dispute{sides: sides})
	}
	t.disputes[i].at.Add(seq, seq)
	t.disputes[i].count++
}

// winner is the side with most replicas. In a tie a message beats its absence, and then the leader wins.
func (d *dispute) winner() byte {
	weight := func(side byte) int { return 2*bytes.Count(d.sides, []byte{side}) + int(min(side, 1)) }
	return slices.MaxFunc(d.sides, func(a, b byte) int { return weight(a) - weight(b) })
}

func (t *tally) where(wanted func(*dispute) bool) (at seqset.Set, count int) {
	for _, d := range t.disputes {
		if wanted(d) {
			at, count = seqset.Union(at, d.at), count+d.count
		}
	}
	return at, count
}

// outvoted returns where a replica is not on the winning side.
func (t *tally) outvoted(i int) (seqset.Set, int) {
	return t.where(func(d *dispute) bool { return d.sides[i] != d.winner() })
}

// only returns the messages that one replica has and another has not.
func (t *tally) only(i, other int) seqset.Set {
	at, _ := t.where(func(d *dispute) bool { return d.sides[i] != 0 && d.sides[i] != d.sides[other] })
	return at.Without(seqset.Range(0, 0))
}

// best returns the replica that is outvoted least often, and those that equal it. So it is never empty.
func (t *tally) best() (all []int) {
	counts := make([]int, t.voters)
	for i := range counts {
		_, counts[i] = t.outvoted(i)
	}
	first := slices.Index(counts, slices.Min(counts))
	for i := range counts {
		if !slices.ContainsFunc(t.disputes, func(d *dispute) bool { return d.sides[i] != d.sides[first] }) {
			all = append(all, i)
		}
	}
	return all
}

// decided reports whether no replica that is silent could change the result.
func (t *tally) decided() bool { return t.voters == t.size || len(t.best()) > t.size/2 }
