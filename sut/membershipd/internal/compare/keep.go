package compare

import (
	"fmt"
	"io/fs"
	"os"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// A source calls each for messages in order, until that fails. A message is valid only during the call.
type source func(each func(*seam.Message) error) error

func (r *replica) stored(at seqset.Set) source {
	return func(each func(*seam.Message) error) error {
		load := r.Loader()
		for seq := range at.All {
			m, err := load(seq)
			if m != nil {
				err = each(m)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// keep writes a replica's messages aside. Of a consumer it logs the state.
func (c *Comparer) keep(r *replica, at seqset.Set) (keptFile, error) {
	if r.stream != nil {
		a, err := r.survey()
		c.Log.Warn("the state of a consumer's replica that differs", "what", r.name, "deliveries", a.End,
			"unacknowledged", a.Owed[:min(len(a.Owed), maxSpans)])
		return keptFile{}, err
	}
	if at = at.Without(r.aside); len(at) == 0 {
		return keptFile{}, nil
	}
	defer c.listKept()
	f, err := c.write(r, r.stored(at))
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

// listKept finds the files that no person has removed yet.
func (c *Comparer) listKept() {
	paths, _ := fs.Glob(os.DirFS(c.DataDir), keptDir+"/*/*/*/*") // the pattern is well-formed
	var kept health.List
	for _, path := range paths {
		kept.Add(func() string { return escape(path) })
	}
	c.update(func() { c.kept = kept })
}
