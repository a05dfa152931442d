package calls

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file keeps nats-server from silently deleting the consumers of a restore (workaround RestoreCommit).
//
// A restore creates its consumers at the start of the upload, but the meta group assigns them only after its end. In
// between they look like orphans, which the server deletes on two occasions, and the restore then succeeds without
// them:
//   - 30 seconds after it has started. That is when a new cluster is likely to be receiving a backup, so this search
//     waits until no restore is pending.
//   - Whenever it catches up from a snapshot of the meta group. This search cannot wait, because the restore's own
//     assignments follow the snapshot in the log. So the restore fails.

var errMetaCatchUp = errors.New("the node that received the backup has had to catch up with the cluster, which " +
	"deletes the consumers of an unfinished restore")

// pendingRestores tracks the restores on this node from their start until their response.
type pendingRestores struct {
	// phases counts the uploads and the withheld responses. A restore's second phase begins before its first has ended.
	phases atomic.Int64
	// metaSnapshots increases before and after the server applies a snapshot of the meta group.
	metaSnapshots atomic.Uint64
	// metaSnapshotsAtStart maps a streamName to the value of metaSnapshots when its last restore began.
	metaSnapshotsAtStart sync.Map
}

// begin notes that a restore begins. The caller must call uploadEnded.
func (p *pendingRestores) begin(name streamName) (uploadEnded func()) {
	p.metaSnapshotsAtStart.Store(name, p.metaSnapshots.Load())
	return p.beginPhase()
}

// beginPhase postpones the search for orphans until end is called.
func (p *pendingRestores) beginPhase() (end func()) {
	p.phases.Add(1)
	return func() { p.phases.Add(-1) }
}

// checkConsumersKept fails if the server has applied a snapshot of the meta group since the stream's restore began.
func (p *pendingRestores) checkConsumersKept(name streamName) error {
	if atStart, _ := p.metaSnapshotsAtStart.LoadAndDelete(name); atStart != p.metaSnapshots.Load() {
		return errMetaCatchUp
	}
	return nil
}

// watchMetaSnapshots starts to count the snapshots of the meta group.
func (g *Guard) watchMetaSnapshots(hooks *seam.AssignmentHooks) {
	if meta := seam.MetaNode(g.srv); meta != nil { // else the server is shutting down
		hooks.AroundSnapshots(meta, func() { g.pendingRestores.metaSnapshots.Add(1) })
	}
}

// postponeOrphanSearch returns once no restore is pending. The server holds the JetStream lock from then until it has
// listed the orphans, and a restore that begins later needs that lock to create its stream.
func (g *Guard) postponeOrphanSearch(e seam.Event) {
	nonePending := func() bool { return g.pendingRestores.phases.Load() == 0 }
	for js := g.assigner.Load(); js != nil && !nonePending(); {
		js.WhileUnlocked(func() {
			await.Until(context.Background(), uploadProgressPoll, func() bool { return nonePending() || !g.srv.Running() })
			if !g.srv.Running() {
				e.Abort()
			}
		})
	}
}
