package repair

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file avoids false reports of data loss. If a stream is damaged on this node and no other node has it, a client
// may simply have deleted the stream while this node was down. The repair cannot tell, because it runs before the node
// has caught up with the meta group. It marks the loss as unconfirmed, and ConfirmLosses decides later.

const (
	// confirmWithin is how long ConfirmLosses waits for the node to become ready before it reports the losses.
	confirmWithin = time.Minute
	confirmPoll   = 20 * time.Millisecond
)

// suggestsDeletion reports whether a replicated stream with the given creation time appears to have been deleted:
// every node that answered either lacks the stream or has a newer stream with the same name.
func (e evidence) suggestsDeletion(created time.Time) bool {
	return e.replicas != 1 && len(e.others) > 0 &&
		!slices.ContainsFunc(e.others, func(t testimony) bool { return t.Holds && !t.Created.After(created) })
}

// ConfirmLosses settles the unconfirmed losses, which are losses in streams that no other node had during the repair.
// It waits until the node is ready and so has current stream assignments. It then discards the losses in streams that
// were deleted, and reports the rest. If the node does not become ready in time, it reports them all.
func (g *Guard) ConfirmLosses(ctx context.Context) error {
	g.mu.Lock()
	unconfirmed := slices.DeleteFunc(slices.Collect(maps.Values(g.notes)),
		func(k kept) bool { return k.Unconfirmed.IsZero() })
	g.mu.Unlock()
	if len(unconfirmed) == 0 {
		return nil
	}
	slices.SortFunc(unconfirmed, func(a, b kept) int { return cmp.Compare(a.dir, b.dir) })
	waitCtx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	ready := await.Until(waitCtx, confirmPoll, g.cfg.Ready)
	js := seam.JetStreamOf(g.server.Load())
	if js == nil || ctx.Err() != nil { // the next start decides
		return seam.CheckLayout()
	}
	assigned := js.Assets()
	for _, k := range unconfirmed {
		var err error
		if ready && g.streamWasDeleted(k, assigned) {
			g.log.Info("the damaged stream was deleted while this node was down: nothing is lost", "what", k.What)
			err = g.discard(k)
		} else {
			k.Unconfirmed = time.Time{}
			g.reportLoss(k)
			err = g.note(&k)
		}
		if err != nil {
			g.log.Warn("cannot record the outcome of an unconfirmed loss; the next start checks it again",
				"what", k.What, "error", err)
		}
	}
	return nil
}

// streamWasDeleted reports whether k's stream is no longer assigned, or has been replaced by another incarnation. It
// compares the creation time with both the assignment and the local files, because the two can differ for a restored
// stream.
func (g *Guard) streamWasDeleted(k kept, assigned []seam.Asset) bool {
	i := slices.IndexFunc(assigned, func(a seam.Asset) bool { return a.Account+"/"+a.Stream == k.Target })
	local, _ := g.find(k.Target, false)
	return i < 0 || !assigned[i].Created.Equal(k.Unconfirmed) && !local.Config.Created.Equal(k.Unconfirmed)
}

// discard forgets a loss, and deletes its quarantined files.
func (g *Guard) discard(k kept) error {
	g.mu.Lock()
	delete(g.notes, k.dir)
	g.mu.Unlock()
	return removeKept(filepath.Join(g.cfg.DataDir, k.dir))
}
