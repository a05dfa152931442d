package compare

import (
	"cmp"
	"context"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/probation"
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
		c.wakeUp()
	}
	return r != nil
}

// report tells a stream's probation the result of a check. o is nil after an error.
func (c *Comparer) report(ctx context.Context, r *replica, o *round, began time.Time) {
	if r.stream != nil || !c.Probation.Holds(r.Machine()) {
		return
	}
	var f finding
	c.update(func() { f = *cmp.Or(r.finding, &f) })
	result := probation.Agrees
	switch {
	case f.fenced:
		result = probation.Differs
	case f.decided && f.doubt == certain && c.Heal: // it is the best one until another has merged
		result = probation.Pending
	case o == nil || !c.reachMeta(ctx, o.after):
		result = probation.Unanswered
	case o.voters < o.size && len(c.Absences(r.Machine()).Lost()) > 0 && len(o.disputes) == 0:
		result = probation.Unanswered // the silent replica may have what these have lost
	}
	c.Probation.Compared(r.Machine(), began, result)
}

// reachMeta waits for the settings that the other replicas had. A node that thaws first hears old heartbeats.
func (c *Comparer) reachMeta(ctx context.Context, m moment) bool {
	return soon(ctx, func() bool { return c.js.Meta().Processed >= m.Commits[streams.MetaGroup] })
}
