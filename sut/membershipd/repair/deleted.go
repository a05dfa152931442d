package repair

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file avoids false reports of data loss. If a stream is damaged on this node and no other node has it, a client
// may simply have deleted the stream while this node was down. The repair cannot tell, because it runs before the node
// has caught up with the meta group. It marks the loss as unconfirmed, and ConfirmLosses decides later.

// suggestsDeletion reports whether the other nodes' answers about a replicated stream with the given creation time
// suggest that it was deleted: every node that answered either lacks the stream or has a newer stream with the same
// name.
func (e evidence) suggestsDeletion(created time.Time) bool {
	if e.replicas == 1 || len(e.others) == 0 {
		return false // no other node should have the stream, or none answered
	}
	hasSameStream := func(t testimony) bool { return t.HasCopy && !t.Created.After(created) }
	return !slices.ContainsFunc(e.others, hasSameStream)
}

// ConfirmLosses settles the unconfirmed losses, which are losses in streams that no other node had during the repair.
// It waits until the node has the current stream assignments. It then discards the losses in streams that were deleted,
// and reports the rest. The wait has no timeout, because only the assignments tell a loss from a deletion.
func (g *Guard) ConfirmLosses(ctx context.Context) {
	g.mu.Lock()
	// UnconfirmedCreatedAt is the damaged stream's creation time while the loss is unconfirmed, and zero otherwise.
	unconfirmed := slices.DeleteFunc(slices.Collect(maps.Values(g.quarantines)),
		func(loss quarantine) bool { return loss.UnconfirmedCreatedAt.IsZero() })
	g.mu.Unlock()
	if len(unconfirmed) == 0 {
		return
	}
	slices.SortFunc(unconfirmed, func(a, b quarantine) int { return cmp.Compare(a.dir, b.dir) })
	assigned, ok := g.awaitAssignments(ctx)
	if !ok {
		return // the next start decides
	}
	for _, loss := range unconfirmed {
		var err error
		if g.streamWasDeleted(loss, assigned) {
			g.log.Info("the damaged stream was deleted while this node was down: nothing is lost", "what", loss.What)
			err = g.discardLoss(loss)
		} else {
			loss.UnconfirmedCreatedAt = time.Time{} // the loss is confirmed
			g.reportLoss(loss)
			err = g.saveQuarantine(&loss)
		}
		if err != nil {
			g.log.Warn("cannot record the outcome of an unconfirmed loss; the next start checks it again",
				"what", loss.What, "error", err)
		}
	}
}

// streamWasDeleted reports whether the stream of a loss is no longer assigned, or has been replaced by another
// incarnation. It compares the creation time with both the assignment and the local files, because the two can differ
// for a restored stream.
func (g *Guard) streamWasDeleted(loss quarantine, assigned []seam.Asset) bool {
	i := slices.IndexFunc(assigned, func(a seam.Asset) bool { return a.Account+"/"+a.Stream == loss.Target })
	local, _ := g.findStream(loss.Target)
	if i < 0 {
		return true
	}
	createdAt := loss.UnconfirmedCreatedAt // of the damaged stream
	return !assigned[i].Created.Equal(createdAt) && !local.Config.Created.Equal(createdAt)
}

// discardLoss forgets a loss, and deletes its quarantined files.
func (g *Guard) discardLoss(loss quarantine) error {
	g.mu.Lock()
	delete(g.quarantines, loss.dir)
	g.mu.Unlock()
	return removeQuarantine(filepath.Join(g.cfg.DataDir, loss.dir))
}
