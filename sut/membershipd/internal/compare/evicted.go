package compare

import (
	"context"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// excuse takes what each replica lacks, and adds to o.evicted what the stream's limits have taken from one of them.
// The settings allow a replica to have such a message, or to lack it. So there is no vote on it.
func (o *round) excuse(ctx context.Context, lacking []seqset.Set) error {
	if !slices.ContainsFunc(o.surveys, func(a answer) bool { return a.Evicts }) {
		return nil
	}
	for part := range slices.Chunk(seqset.Union(lacking...).Without(o.evicted), maxSpans) {
		answers, errs := o.askAll(ctx, request{Verb: evictions, Spans: part})
		said := make([]absence.Evictions, o.voters)
		for i, a := range answers {
			if errs[i] != nil && o.surveys[i].Evicts { // an earlier release does not know the request
				return errs[i]
			}
			said[i] = a.Evictions
		}
		byAny, byMost := o.weigh(said, lacking)
		o.evicted = seqset.Union(o.evicted, byAny)
		o.outlived = seqset.Union(o.outlived, byMost.Without(lacking[o.own]))
		o.c.Absences(o.r.Machine()).Presume(byAny)
	}
	return nil
}

// weigh returns what any replica takes for evicted, and what a majority knows to be.
func (t *tally) weigh(said []absence.Evictions, lacking []seqset.Set) (byAny, byMost seqset.Set) {
	moreThan := make([]seqset.Set, t.size/2+1) // so many replicas know
	for i, e := range said {
		known := e.Known.Within(lacking[i])
		byAny = seqset.Union(byAny, known, e.Presumed)
		for n := t.size / 2; n > 0; n-- {
			moreThan[n] = seqset.Union(moreThan[n], moreThan[n-1].Within(known))
		}
		moreThan[0] = seqset.Union(moreThan[0], known)
	}
	return byAny, moreThan[t.size/2]
}

// evictionsOf answers for this node's replica.
func (c *Comparer) evictionsOf(r *replica, at seqset.Set) (a answer) {
	if r.stream != nil {
		return a
	}
	record := c.Absences(r.Machine())
	record.NoteLimits(c.Probation.Holds(r.Machine()))
	return answer{Evicts: record.Evicts(), Evictions: record.Evictions(at)}
}
