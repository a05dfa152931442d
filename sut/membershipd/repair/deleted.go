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

const (
	// confirmWithin is how long a node that is not ready holds back the report of a loss.
	confirmWithin = time.Minute
	confirmPoll   = 20 * time.Millisecond
)

// suggestsDeletion reports whether all other nodes lack a replicated stream, or have a later one of its name.
func (e evidence) suggestsDeletion(created time.Time) bool {
	return e.replicas != 1 && len(e.others) > 0 &&
		!slices.ContainsFunc(e.others, func(t testimony) bool { return t.Holds && !t.Created.After(created) })
}

// ConfirmLosses decides about the losses in streams that no other node had at the repair. Once the node is ready,
// it knows which of them a client deleted while it was down. It reports the others.
func (g *Guard) ConfirmLosses(ctx context.Context) error {
	g.mu.Lock()
	open := slices.DeleteFunc(slices.Collect(maps.Values(g.notes)), func(k kept) bool { return k.Unconfirmed.IsZero() })
	g.mu.Unlock()
	if len(open) == 0 {
		return nil
	}
	slices.SortFunc(open, func(a, b kept) int { return cmp.Compare(a.dir, b.dir) })
	limited, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	ready := await.Until(limited, confirmPoll, g.cfg.Ready)
	js := seam.OpenJetStream(g.server.Load())
	if js == nil || ctx.Err() != nil { // the next start decides
		return seam.Resolved()
	}
	assigned := js.Assets()
	for _, k := range open {
		var err error
		if ready && g.deleted(k, assigned) {
			g.log.Info("the damaged stream was deleted while this node was down: nothing is lost", "what", k.What)
			err = g.discard(k)
		} else {
			k.Unconfirmed = time.Time{}
			g.reportLoss(k)
			err = g.note(&k)
		}
		if err != nil {
			g.log.Warn("cannot note what became of a loss: the next start decides again", "what", k.What, "error", err)
		}
	}
	return nil
}

// deleted does not go by the assignment's time alone: the files of a restored stream can have another one.
func (g *Guard) deleted(k kept, assigned []seam.Asset) bool {
	i := slices.IndexFunc(assigned, func(a seam.Asset) bool { return a.Account+"/"+a.Stream == k.Target })
	own, _ := g.find(k.Target, false)
	return i < 0 || !assigned[i].Created.Equal(k.Unconfirmed) && !own.Config.Created.Equal(k.Unconfirmed)
}

func (g *Guard) discard(k kept) error {
	g.mu.Lock()
	delete(g.notes, k.dir)
	g.mu.Unlock()
	return removeKept(filepath.Join(g.cfg.DataDir, k.dir))
}
