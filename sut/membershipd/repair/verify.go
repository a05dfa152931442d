package repair

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// VerifyStream reads all blocks of a running stream from disk, without the scrub's rate limit. It returns an error if
// a block is damaged or cannot be checked. Damage also closes [Guard.DamageFound].
func (g *Guard) VerifyStream(ctx context.Context, account, stream string) error {
	s, hasFiles := g.findStream(account + "/" + stream)
	if !hasFiles { // memory storage
		return nil
	}
	plan, err := g.planBlocks(&storedReplica{Stream: s})
	if err != nil {
		return fmt.Errorf("list the blocks: %w", err)
	}
	for _, block := range plan {
		const noPause = time.Duration(0)
		err := g.scrubBlock(ctx, block, noPause)
		if errors.Is(err, ErrDamaged) {
			g.signalDamage.Do(func() { close(g.damageFound) })
			return fmt.Errorf("block %d is damaged, and the node will restart to repair it", block.Block)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DamageFound returns a channel that is closed when [Guard.VerifyStream] has found damage. As after [Guard.Scrub], the
// node must then restart to repair its store.
func (g *Guard) DamageFound() <-chan struct{} { return g.damageFound }
