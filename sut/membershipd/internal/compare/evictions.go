package compare

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// restAfter its last eviction, a replica counts as no longer being at its limit.
const restAfter = 10 * time.Second

// excuse takes what each replica lacks, and adds to o.evicted what the stream's limits have taken from one of them.
// There is no vote on such a message, unless a consumer needs it and no majority lacks it.
func (o *round) excuse(ctx context.Context, lacking []seqset.Set) error {
	if !slices.ContainsFunc(o.surveys, func(a answer) bool { return a.Evicts }) {
		return nil
	}
	for part := range slices.Chunk(seqset.Union(lacking...).Without(o.evicted), maxSpans) {
		answers, errs := o.askAll(ctx, request{Verb: evictions, Spans: part})
		for i, err := range errs {
			if err != nil && o.surveys[i].Evicts { // an earlier release does not know the request
				return err
			}
		}
		e := o.weigh(part, answers, lacking)
		o.evicted = seqset.Union(o.evicted, e.excused)
		o.outlived = seqset.Union(o.outlived, e.byMost.Without(lacking[o.own]))
		o.putOff = o.putOff || len(e.putOff.Within(lacking[o.own])) > 0
		o.c.Absences(o.r.Machine()).Presume(e.excused)
	}
	return nil
}

// excuses is what follows from the replicas' words on their evictions.
type excuses struct {
	excused seqset.Set
	putOff  seqset.Set // those of them that will be healed when the replicas are ready
	byMost  seqset.Set // a majority knows that it has evicted them
}

func (t *tally) weigh(at seqset.Set, said []answer, lacking []seqset.Set) excuses {
	var evicted, needed, unwanted seqset.Set
	known, gone := make([]seqset.Set, len(said)), make([]seqset.Set, len(said))
	for i, a := range said {
		gone[i] = at.Within(lacking[i])
		known[i] = a.Evictions.Known.Within(gone[i])
		evicted = seqset.Union(evicted, known[i], a.Evictions.Presumed)
		needed = seqset.Union(needed, a.Owed)
		unwanted = seqset.Union(unwanted, gone[i].Without(a.Evictions.Wanted))
	}
	due := evicted.Within(needed).Without(t.inMost(gone))
	return excuses{excused: evicted.Without(due.Without(unwanted)), putOff: due.Within(unwanted), byMost: t.inMost(known)}
}

// inMost takes a set for each replica, and returns what a majority of the group has in it.
func (t *tally) inMost(sets []seqset.Set) seqset.Set {
	moreThan := make([]seqset.Set, t.size/2+1) // so many replicas
	for _, set := range sets {
		for n := t.size / 2; n > 0; n-- {
			moreThan[n] = seqset.Union(moreThan[n], moreThan[n-1].Within(set))
		}
		moreThan[0] = seqset.Union(moreThan[0], set)
	}
	return moreThan[t.size/2]
}

// evicts brings the replica's record up to date, and reports whether it is worth asking for evictions.
func (c *Comparer) evicts(r *replica) bool {
	if r.stream != nil {
		return false
	}
	record, away := c.Absences(r.Machine()), c.Probation.Holds(r.Machine())
	record.NoteLimits(away)
	var refilled bool
	c.update(func() { refilled = r.replaced })
	if away && !refilled {
		record.BreakRoutine()
	}
	return record.Evicts()
}

// evictionsOf answers for this node's replica. While that evicts routinely, it would differ again right after a
// healing. So it wants those messages back only at rest, and not soon after another healing.
func (c *Comparer) evictionsOf(r *replica, at seqset.Set) answer {
	record := c.Absences(r.Machine())
	a := answer{Evicts: c.evicts(r), Evictions: record.Evictions(at), Owed: r.needed(at)}
	var healed time.Time
	c.update(func() { healed = r.lastHeal })
	a.Evictions.Wanted = at
	if routine, last := record.Routine(at); time.Since(last) < restAfter || time.Since(healed) < maxHealPause {
		a.Evictions.Wanted = at.Without(routine)
	}
	return a
}

// needed returns the sequences that a consumer on this node has not finished. It ignores filters, because the replica
// may lack the messages. A queue needs all: its job may have no consumer yet, and a read tells what is acknowledged.
func (r *replica) needed(at seqset.Set) (owed seqset.Set) {
	if r.StreamConfig().Retention != server.LimitsPolicy {
		return at
	}
	r.Machine().Ledgers().All(func(l seam.Ledger) {
		if state, err := l.Store().State(); err == nil { // else it has closed
			owed = append(owed, deliveries{ConsumerState: state}.owed()...)
		}
	})
	return at.Within(seqset.Union(owed))
}
