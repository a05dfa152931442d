package compare

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// hurry checks a replica on probation as soon as it can. It returns false if the replica is not compared.
func (c *Comparer) hurry(group string) bool {
	r := c.find(group)
	if r != nil {
		c.update(func() {
			if !r.busy && r.finding == nil {
				r.due, r.notBefore = true, time.Time{}
			}
		})
		c.wake.Send()
	}
	return r != nil
}

// report tells a stream's probation the result of a check. o is nil after an error.
func (c *Comparer) report(ctx context.Context, r *replica, o *round, err error, began time.Time) {
	if r.stream != nil || !c.Probation.Holds(r.Machine()) {
		return
	}
	var f finding
	c.update(func() { f = *cmp.Or(r.finding, &f) })
	result := probation.Agrees
	switch {
	case f.fenced || f.doubt == awaited:
		result = probation.Differs
	case f.decided && f.doubt == certain && c.Heal: // it is the best one until another has merged
		result = probation.Pending
	case o == nil:
		record := c.Absences(r.Machine())
		result = failedCheck{err: err, lost: len(record.Lost()) > 0, unseen: record.HasUnseen(),
			leads: r.Node.Leader()}.result()
	case !c.reachMeta(ctx, o.after):
		result = probation.Unanswered
	case o.voters < o.size && len(c.Absences(r.Machine()).Lost()) > 0 && len(o.disputes) == 0:
		result = probation.Unanswered // the silent replica may have what these have lost
	}
	c.Probation.Compared(r.Machine(), began, result)
}

// A failedCheck describes a replica on probation whose comparison has ended with an error.
type failedCheck struct {
	err          error
	lost, unseen bool // the replica has recorded such gaps; see absence.Reason
	leads        bool
}

// result chooses how long the probation waits for a comparison: briefly after Unanswered, and longer after Pending.
//
// Both limits run only while the stream has a leader, so another replica is usually up and merely busy, as during a
// migration. A replica that may lack messages must wait for it, because a consumer that skips a message never goes
// back. If no other node takes requests at all, as when they run an older release, only a follower with a proven loss
// waits: unseen messages are common in healthy streams.
func (f failedCheck) result() probation.Result {
	waits := f.lost || f.unseen
	if errors.Is(f.err, errAlone) {
		waits = f.lost && !f.leads
	}
	if waits {
		return probation.Pending
	}
	return probation.Unanswered
}

// reachMeta waits for the settings that the other replicas had. A node that thaws first hears old heartbeats.
func (c *Comparer) reachMeta(ctx context.Context, m moment) bool {
	goal := m.Commits[streams.MetaGroup]
	return approach(ctx, func() uint64 { return goal - min(goal, c.js.Meta().Processed) })
}

// lostJobs returns what a queue on probation must wait for: jobs that all replicas which answer have lost, while
// another is silent. A consumer would pass over them, and the server would then remove the last copy as acknowledged.
func (c *Comparer) lostJobs(ctx context.Context, r *replica, o *round) (jobs seqset.Set, err error) {
	var abandons bool
	c.update(func() { abandons = r.abandons })
	age := r.StreamConfig().MaxAge
	if o.voters == o.size || abandons || !c.Probation.Holds(r.Machine()) {
		return nil, nil
	}
	if age > 0 && time.Since(c.since) > age { // the jobs have expired
		return nil, nil
	}
	var at seqset.Set
	for _, consumer := range r.removers() {
		d, err := deliveriesOf(consumer)
		if err != nil {
			return nil, err
		}
		at = seqset.Union(at, c.Absences(r.Machine()).Lost().Without(seqset.Range(0, d.AckFloor.Stream)).Sample())
	}
	for err == nil && len(at) > 0 {
		_, err = o.read(ctx, &at, true, func(seq uint64, sums []uint64, said testimonies) {
			if slices.Max(sums) == absent && !said.give(absence.Removed) {
				jobs.Add(seq, seq)
			}
		})
	}
	return jobs, err
}
