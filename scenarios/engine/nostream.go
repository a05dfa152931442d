package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// missingStream returns an error if a selector picked no node because its stream does not exist. It
// asks again, and needs every node's answer: a silent node may have the stream.
func (r *Run) missingStream(ctx context.Context, on faults.Selector, picking error) error {
	target := on.Name()[strings.LastIndexByte(on.Name(), ' ')+1:] // "leader of ACCOUNT/STREAM"
	account, stream, ok := strings.Cut(target, "/")
	if !ok || !errors.Is(picking, observe.ErrNoGroup) {
		return nil
	}
	mayHaveIt := func(v observe.View) bool { return v.Err != nil || v.Stream(target) != nil }
	if slices.ContainsFunc(observe.All(ctx, r.Cluster), mayHaveIt) {
		return nil
	}
	return fmt.Errorf("%w: there is no stream %s in the account %s", ErrClusterFailed, stream, account)
}
