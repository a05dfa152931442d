package compare

import (
	"context"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// empty drops the messages of a paused stream, and all that was derived from them. failed is its count of publishes
// that got no sequence.
func (c *Comparer) empty(ctx context.Context, r *replica, failed uint64) error {
	c.renewConsumers(ctx, r)
	if err := c.dropIndexes(r); err != nil {
		return err
	}
	defer c.Emptied(r.Machine())
	return r.Empty(failed)
}

// renewConsumers copies from their leaders those consumers that the stream's gaps may have changed. No comparison
// would find these changes.
func (c *Comparer) renewConsumers(ctx context.Context, stream *replica) {
	for _, r := range c.all() {
		if r.stream != stream || !r.actsOnGaps() || r.Node.Leader() {
			continue
		}
		r.healing.Store(true)
		s, err := c.adoptSnapshot(ctx, r, r.Node.GroupLeader())
		if err == nil {
			err = c.replace(ctx, r, s)
		}
		r.healing.Store(false)
		if err != nil { // it may get a leader only when the stream is healed
			c.Log.Warn("a consumer keeps its own state while its stream is healed", "what", r.name, "why", err)
		}
	}
}

// actsOnGaps reports whether a consumer's follower changes its state when its stream lacks a message. It forgets that
// the message has used up max_deliver. With cumulative acks, it puts the redelivery off for good.
func (r *replica) actsOnGaps() (acts bool) {
	r.Machine().Ledgers().Named(r.asset.ConsumerName, func(l seam.Ledger) {
		cfg := l.Config()
		acts = cfg.AckPolicy != server.AckNone && (cfg.MaxDeliver > 0 || cfg.AckPolicy != server.AckExplicit)
	})
	return acts
}

// dropIndexes removes what would describe the old blocks. The new ones get the same numbers.
func (c *Comparer) dropIndexes(r *replica) error {
	blocks := seam.OpenBlocks(c.Server, r.asset.Account, r.asset.Stream)
	files, found := c.Keys.Find(c.DataDir, r.asset.Account+"/"+r.asset.Stream, false)
	if r.stream != nil || blocks == nil || !found {
		return nil
	}
	blocks.ForgetDropped()
	for _, name := range seam.DerivedFiles {
		if err := os.RemoveAll(filepath.Join(files.Dir, name)); err != nil {
			return err
		}
	}
	return nil
}
