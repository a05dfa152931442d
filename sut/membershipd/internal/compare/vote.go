package compare

import (
	"bytes"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// tally collects where the replicas of a group disagree. They have numbers, and the leader is first.
type tally struct {
	size     int // of the group, with the replicas that did not answer
	voters   int
	chosen   *int // the replica that an operator has declared right
	disputes []*dispute
}

// dispute is all sequences at which the replicas split in the same way.
type dispute struct {
	sides  []byte // by replica: lacks, or equal numbers for equal messages
	winner byte
	doubt  doubt
	at     seqset.Set
}

const lacks = 0

// A doubt keeps the nodes from healing: a message would go, and nothing explains that. The winner serves meanwhile.
type doubt int

const (
	certain doubt = iota
	awaited       // see lostJobs
	unexplained
	forked
)

func (d doubt) String() string {
	switch d {
	case awaited:
		return "only a replica that is away may have these jobs, so the consumers wait for it"
	case forked:
		return "the stream has two histories"
	}
	return "the nodes cannot tell whether these were deleted"
}

// testimony is what a replica of a stream adds to its sum, about a disputed sequence.
type testimony struct {
	Time   int64          `json:"t,omitempty"` // of its message
	Absent absence.Reason `json:"a,omitempty"`
}

type testimonies []testimony

func (all testimonies) give(reason absence.Reason) bool {
	return slices.Contains(all, testimony{Absent: reason})
}

// vote takes what each replica has at a sequence. The sequence 0 stands for their ends. That has no testimonies, nor
// has a consumer.
func (t *tally) vote(seq uint64, sums []uint64, said testimonies) {
	if slices.Min(sums) == slices.Max(sums) {
		return
	}
	d := &dispute{sides: make([]byte, len(sums))}
	for i, sum := range sums {
		if sum != absent {
			d.sides[i] = byte(slices.Index(sums, sum) + 1)
		}
	}
	d.winner = plurality(d.sides)
	switch {
	case t.chosen != nil:
		d.winner = d.sides[*t.chosen]
	case said != nil:
		d.hear(said)
	}
	i := slices.IndexFunc(t.disputes, func(x *dispute) bool {
		return bytes.Equal(x.sides, d.sides) && x.winner == d.winner && x.doubt == d.doubt
	})
	if i < 0 {
		i, t.disputes = len(t.disputes), append(t.disputes, d)
	}
	t.disputes[i].at.Add(seq, seq)
}

// plurality is the side with most replicas. In a tie a message beats its absence, and then the leader wins.
func plurality(sides []byte) byte {
	weight := func(side byte) int { return 2*bytes.Count(sides, []byte{side}) + int(min(side, 1)) }
	return slices.MaxFunc(sides, func(a, b byte) int { return weight(a) - weight(b) })
}

// hear corrects the vote: a message loses only to a removal that a replica has applied, or to another form of itself.
func (d *dispute) hear(said testimonies) {
	var holders []byte
	var times []int64
	var lackers testimonies
	for i, side := range d.sides {
		if side == lacks {
			lackers = append(lackers, said[i])
			continue
		}
		holders = append(holders, side)
		if said[i].Time != 0 { // an earlier release does not tell
			times = append(times, said[i].Time)
		}
	}
	switch removed := lackers.give(absence.Removed); {
	case len(slices.Compact(times)) > 1:
		d.doubt = forked
	case d.winner != lacks:
	case lackers.give(absence.Unreached): // their next message takes this sequence
		d.doubt = forked
	case removed && lackers.give(absence.Lost), !removed && lackers.give(absence.Unknown):
		d.doubt = unexplained
	case !removed:
		d.winner = plurality(holders)
	}
}

func (t *tally) where(wanted func(*dispute) bool) (at seqset.Set) {
	for _, d := range t.disputes {
		if wanted(d) {
			at = seqset.Union(at, d.at)
		}
	}
	return at
}

// outvoted returns where a replica is not on the winning side.
func (t *tally) outvoted(i int) seqset.Set {
	return t.where(func(d *dispute) bool { return d.sides[i] != d.winner })
}

// surplus returns the messages that healing takes from a replica.
func (t *tally) surplus(i int) seqset.Set {
	return messages(t.where(func(d *dispute) bool { return d.sides[i] != lacks && d.sides[i] != d.winner }))
}

// messages leaves out the sequence that stands for the ends.
func messages(at seqset.Set) seqset.Set { return at.Without(seqset.Range(0, 0)) }

// doubt returns the gravest one, and where there are any.
func (t *tally) doubt() (gravest doubt, at seqset.Set) {
	for _, d := range t.disputes {
		gravest = max(gravest, d.doubt)
	}
	return gravest, t.where(func(d *dispute) bool { return d.doubt != certain })
}

// best returns the replica that is outvoted least often, and those that equal it. So it is never empty.
func (t *tally) best() (all []int) {
	counts := make([]uint64, t.voters)
	for i := range counts {
		counts[i] = t.outvoted(i).Len()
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
func (t *tally) decided() bool {
	return t.voters == t.size || t.chosen != nil || len(t.best()) > t.size/2
}
