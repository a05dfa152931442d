package repair

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file handles damage in a block that the server is trying to read. The read stays blocked, so the stream cannot
// make progress on this node, and only a restart repairs it. But restarting at once could cost the cluster its quorum.
// The node therefore freezes the affected stream, gives up its leaderships for that stream, and serves the other
// streams until it is its turn to restart (turn.go).
//
// To freeze a stream is to block its further disk I/O, and to halt is to stop the node at once.

// maxFrozenTime limits how long a node waits for its turn, because a frozen stream's Raft entries queue up in memory.
const maxFrozenTime = 2 * time.Minute

// stopForDamage reports a damaged block that the server is trying to read, and stops the node. A running node freezes
// the stream and waits for its turn in the background. A node that is starting or stopping halts at once.
func (g *Guard) stopForDamage(s store.Stream, b store.Block, found store.Damage) {
	// The watch verifies blocks while the node runs. It is nil if the stream could not be frozen.
	w := g.freeze(b.Path)
	if found.Kind == store.Miscount { // the block has fewer records than the server wrote to it
		if err := g.markTruncated(b.Path); err != nil {
			g.log.Error("cannot mark a block as too short: the next start may not repair it", "path", b.Path, "error", err)
		}
	}
	description := describeDamage(s, false /* not in a Raft log */, found)
	g.reportDamage(description)
	if w == nil {
		g.halt(description)
		return
	}
	g.frozen.Store(true)
	go w.haltInTurn(s, description)
}

// haltInTurn halts the node when it gets its turn, stops serving clients, or has waited for maxFrozenTime. Until then,
// it keeps making the Raft nodes of s step down.
//
// Unlike [Guard.WaitForTurn], it only requires the other nodes to be serving. They may not be ready, because their
// replicas may be waiting for the frozen one.
//
//nolint:contextcheck // it must halt the node, whatever else ends
func (w *watch) haltInTurn(s store.Stream, description string) {
	ctx, cancel := context.WithTimeout(context.Background(), maxFrozenTime)
	defer cancel()
	go w.keepSteppingDown(ctx, s)
	go func() {
		defer cancel()
		// A peer that is about to stop sets neither flag.
		refuses := func(a answer) bool { return !a.StaysReady && !a.ServesClients }
		w.waitForTurn(ctx, w.nc, refuses)
	}()
	// This wait also ends when ctx does: at the timeout, or when the goroutine above has got the turn.
	await.Until(ctx, retryInterval/4, func() bool { return !w.serves() })
	w.halt(description)
}

// keepSteppingDown makes the Raft nodes of s and its consumers step down, now and repeatedly until ctx ends.
func (w *watch) keepSteppingDown(ctx context.Context, s store.Stream) {
	for {
		for _, node := range seam.NodesOf(w.server.Load(), s.Account, s.Name) {
			w.leadership.StepDown(node, leadership.DamagedBlock)
		}
		if !await.Sleep(ctx, retryInterval) {
			return
		}
	}
}

// markTruncated appends an invalid record to a block that is too short or missing. Only the running server knows that
// records are missing, so without this mark the audit at the next start would accept the block.
func (g *Guard) markTruncated(path string) error {
	var content []byte
	f, err := g.open(path)
	if err == nil {
		content, err = io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
		_ = f.Close() // opened for reading
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	invalidRecord := bytes.Repeat([]byte{0xff}, 32)
	return durable.Replace(path, append(content, invalidRecord...))
}
