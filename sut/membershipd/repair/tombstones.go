package repair

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// dropFalseTombstones removes tombstones for messages that were never deleted, and reports whether it changed s. A
// sync in nats-server can write such a tombstone for the stream's last message, which the next start would then
// delete. Streams in which the audit found none are skipped.
func (g *Guard) dropFalseTombstones(ctx context.Context, s store.Stream) (bool, error) {
	workarounds := workaround.FromContext(ctx)
	if g.auditedClean[s.Dir] || !workarounds.On(workaround.FalseTombstone) {
		return false, nil
	}
	rescuedSeqs, err := s.DropFalseTombstones(ctx)
	if err != nil {
		return false, fmt.Errorf("drop the false tombstones of %s: %w", s.Target(), err)
	}
	if len(rescuedSeqs) > 0 {
		workarounds.Count(workaround.FalseTombstone)
		g.log.Warn("kept messages that a sync had wrongly marked as deleted", "stream", s.Target(), "sequences", rescuedSeqs)
	}
	return len(rescuedSeqs) > 0, nil
}
