package repair

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file makes nodes with damaged stores restart one at a time, so that the cluster keeps its quorum. It is a
// node's turn when all other nodes answer that they are staying up.
//
// There is no coordinator. A node marks itself as leaving before it asks, and answers "not staying" while it is
// marked. If two nodes ask at the same time, at least one of them therefore sees the other's mark. It clears its own
// mark, and retries after a random delay.
//
// The mark is Guard.leaving. It is a counter because two tasks can wait for a turn at the same time: the background
// verification (the scrub), and a stream that is blocked on a damaged block (stop.go).

// WaitForTurn waits until this node can restart safely, because all other nodes are ready and none is about to
// restart. It returns false if ctx ends first. After it returns true, this node denies the other nodes their turn.
func (g *Guard) WaitForTurn(ctx context.Context, nc *nats.Conn) bool {
	// A peer sets StaysReady if it is ready and not marked. A peer of an earlier release never sets it, and so
	// denies the turn.
	return g.waitForTurn(ctx, nc, func(a answer) bool { return !a.StaysReady })
}

// waitForTurn is WaitForTurn with a custom test for whether a peer's answer denies this node its turn.
func (g *Guard) waitForTurn(ctx context.Context, nc *nats.Conn, refuses func(answer) bool) bool {
	for {
		g.leaving.Add(1)
		why := g.whyNeeded(ctx, nc, refuses)
		g.updateStatus(func(s *health.Store) { s.Scrub.Waits = why }) // shown in the node's status
		if why == "" {
			return true
		}
		g.leaving.Add(-1)
		if !await.Sleep(ctx, retryInterval/2+rand.N(retryInterval)) { //nolint:gosec // only breaks a tie
			return false
		}
	}
}

// whyNeeded asks the other nodes, and returns the reason why this node must not stop now, or "" if it may.
func (g *Guard) whyNeeded(ctx context.Context, nc *nats.Conn, refuses func(answer) bool) string {
	peers := &others{nc: nc, self: g.cfg.Name, size: g.cfg.ClusterSize()}
	if peers.size == 1 {
		return ""
	}
	answers, err := peers.ask(ctx, question{Turn: true}, refuses) // returns early at the first refusal
	switch i := slices.IndexFunc(answers, refuses); {
	case err != nil:
		return err.Error()
	case i >= 0:
		return answers[i].Node + " is not ready, is about to restart, or runs an earlier release"
	case len(answers) < peers.size-1:
		return fmt.Sprintf("%d of %d other nodes answered", len(answers), peers.size-1)
	}
	return ""
}

// turnStatus returns this node's answer to a peer that asks for its turn: whether it is ready, and whether it serves
// clients. Both are false if this node is about to stop.
func (g *Guard) turnStatus() (ready, serves bool) {
	if g.leaving.Load() > 0 || g.halted.Load() {
		return false, false
	}
	// A frozen node has a stream that is blocked on a damaged block. It is not ready, but may still serve its other
	// streams.
	w := g.watch.Load()
	return !g.frozen.Load() && g.cfg.Ready != nil && g.cfg.Ready(), w != nil && w.serves()
}
