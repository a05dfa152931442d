package membershipd

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// coalesceHeartbeats sends the heartbeats of idle Raft groups together, until ctx ends.
func coalesceHeartbeats(ctx context.Context, srv *server.Server) error {
	c := seam.Coalescer{Server: srv}
	for tick.Wait(ctx, seam.RaftHeartbeat) {
		if _, err := c.Beat(time.Now()); err != nil {
			return fmt.Errorf("coalesce Raft heartbeats: %w", err)
		}
	}
	return nil
}
