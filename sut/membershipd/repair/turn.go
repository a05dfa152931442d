package repair

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// WaitForTurn waits until the cluster can do without this node: all others are ready, and stay. It
// returns false if ctx ended first.
//
// A node says that it leaves before it asks. So of two that ask at once, at least one hears of the
// other and steps back.
func (g *Guard) WaitForTurn(ctx context.Context, nc *nats.Conn) bool {
	return g.waitForTurn(ctx, nc, func(a answer) bool { return !a.Stays })
}

func (g *Guard) waitForTurn(ctx context.Context, nc *nats.Conn, refuses func(answer) bool) bool {
	for {
		g.leaving.Add(1)
		why := g.neededFor(ctx, nc, refuses)
		g.updateStatus(func(s *health.Store) { s.Scrub.Waits = why })
		if why == "" {
			return true
		}
		g.leaving.Add(-1)
		if !await.Sleep(ctx, askAgain/2+rand.N(askAgain)) { //nolint:gosec // only breaks a tie
			return false
		}
	}
}

// neededFor says why this node must not stop now, or returns "".
func (g *Guard) neededFor(ctx context.Context, nc *nats.Conn, refuses func(answer) bool) string {
	peers := &others{nc: nc, self: g.cfg.Name, size: g.cfg.ClusterSize()}
	if peers.size == 1 {
		return ""
	}
	said, err := peers.ask(ctx, question{Turn: true}, refuses)
	switch i := slices.IndexFunc(said, refuses); {
	case err != nil:
		return err.Error()
	case i >= 0:
		return said[i].Node + " is not ready, is about to restart, or runs an earlier release"
	case len(said) < peers.size-1:
		return fmt.Sprintf("%d of %d other nodes answer", len(said), peers.size-1)
	}
	return ""
}

func (g *Guard) stays() (ready, serves bool) {
	if g.leaving.Load() > 0 || g.halted.Load() {
		return false, false
	}
	w := g.watch.Load()
	return !g.frozen.Load() && g.cfg.Ready != nil && g.cfg.Ready(), w != nil && w.serves()
}
