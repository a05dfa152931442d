package repair

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const assignmentsPoll = 20 * time.Millisecond

// assignments returns the meta group's assignments of streams and consumers. It returns false unless the server runs
// and has caught up with a meta leader, because the assignments may be outdated until then.
func (g *Guard) assignments() (assigned []seam.Asset, current bool) {
	srv := g.server.Load()
	if srv == nil {
		return nil, false
	}
	js := seam.JetStreamOf(srv)
	if js == nil {
		return nil, false
	}
	if meta := js.Meta(); meta.Node == nil || meta.Node.Leaderless() || !meta.Running || !meta.CaughtUp() {
		return nil, false
	}
	return js.Assets(), true
}

// awaitAssignments waits for the current assignments. It returns false if ctx ends first.
func (g *Guard) awaitAssignments(ctx context.Context) (assigned []seam.Asset, ok bool) {
	await.Until(ctx, assignmentsPoll, func() bool {
		assigned, ok = g.assignments()
		return ok
	})
	return assigned, ok && ctx.Err() == nil
}
