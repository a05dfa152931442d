package repair

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// frozenAtMost limits the wait for a turn. The entries of a frozen stream queue up in memory.
const frozenAtMost = 2 * time.Minute

// stopFor stops the node because the server wants a damaged block. A running node first freezes that stream,
// and serves the others until it has its turn.
func (g *Guard) stopFor(s store.Stream, b store.Block, found store.Damage) {
	w := g.freeze(b.Path)
	if found.Kind == store.Miscount {
		if err := g.markShort(b.Path); err != nil {
			g.log.Error("cannot mark a block as too short: the next start may not repair it", "path", b.Path, "error", err)
		}
	}
	what := describe(s, false, found)
	g.report(what)
	if w == nil {
		g.halt(what)
		return
	}
	g.frozen.Store(true)
	go w.haltInTurn(s, what)
}

// haltInTurn does not need the other nodes to be ready: their replicas may wait for the frozen one.
// A node that serves nobody has no reason to wait.
//
//nolint:contextcheck // it must halt the node, whatever else ends
func (w *watch) haltInTurn(s store.Stream, what string) {
	ctx, cancel := context.WithTimeout(context.Background(), frozenAtMost)
	defer cancel()
	go func() {
		for again := true; again; again = await.Sleep(ctx, askAgain) {
			for _, node := range seam.NodesOf(w.server.Load(), s.Account, s.Name) {
				w.leadership.StepDown(node, leadership.Damage)
			}
		}
	}()
	go func() {
		defer cancel()
		w.waitForTurn(ctx, w.nc, func(a answer) bool { return !a.Stays && !a.Serves })
	}()
	await.Until(ctx, askAgain/4, func() bool { return !w.serves() })
	w.halt(what)
}

// markShort ends a block with a bad record. Without the server, no audit could tell that records are missing.
func (g *Guard) markShort(path string) error {
	var content []byte
	f, err := g.open(path)
	if err == nil {
		content, err = io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
		_ = f.Close() // opened for reading
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.Replace(path, append(content, bytes.Repeat([]byte{0xff}, 32)...))
}
