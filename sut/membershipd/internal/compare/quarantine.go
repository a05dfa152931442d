package compare

import (
	"fmt"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// keep writes a replica's messages aside. Of a consumer it logs the state.
func (c *Comparer) keep(r *replica, at seqset.Set) (diverged.File, error) {
	if r.stream != nil {
		a, err := r.survey(false)
		c.Log.Warn("the state of a consumer's replica that differs", "what", r.name, "deliveries", a.End,
			"unacknowledged", a.Owed[:min(len(a.Owed), maxSpans)])
		return diverged.File{}, err
	}
	if at = at.Without(r.aside); len(at) == 0 {
		return diverged.File{}, nil
	}
	defer c.Diverged.Refresh()
	f, err := c.Diverged.Write(r.asset, diverged.Stored(r.Member, at))
	if err != nil {
		return f, fmt.Errorf("keep aside what only this replica has: %w", err)
	}
	return f, nil
}

// keepInDoubt lets the operator read the messages in question. It also saves them from the leader's log, which goes
// on and may delete their sequences.
func (c *Comparer) keepInDoubt(r *replica, at seqset.Set) error {
	_, err := c.keep(r, at)
	if err == nil {
		r.keptInDoubt, r.aside = true, seqset.Union(r.aside, at)
	}
	return err
}
