package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// missingStream returns an error if a selector picked no node because its stream does not exist. It
// asks again, and needs every node's answer: a silent node may have the stream.
func (r *Run) missingStream(ctx context.Context, on faults.Selector, picking error) error {
	t := faults.TargetOf(on)
	if t.Stream == "" || !errors.Is(picking, observe.ErrNoGroup) {
		return nil
	}
	t.Account, t.Consumer = cmp.Or(t.Account, r.Cluster.Spec().Account()), ""
	mayHaveIt := func(v observe.View) bool { return v.Err != nil || v.Stream(t.Group()) != nil }
	if slices.ContainsFunc(observe.All(ctx, r.Cluster), mayHaveIt) {
		return nil
	}
	return fmt.Errorf("%w: there is no stream %s in the account %s", ErrClusterFailed, t.Stream, t.Account)
}
