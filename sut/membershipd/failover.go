package membershipd

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

// failOver replaces lost leaders at once, until ctx ends.
func (d *Daemon) failOver(ctx context.Context, n *node, sys *nats.Conn) error {
	if !d.cfg.FastFailover || mutant.Planted == mutant.SlowFailover {
		return failover.KeepRoutes(ctx, n.srv)
	}
	err := failover.Run(ctx, failover.Config{
		Server: n.srv, System: sys, Log: d.log, Wake: d.routesChanged, Beat: func(ask bool) { d.beats.Send(n.nc, ask) },
		Campaigned: d.metrics.campaigns.Inc, SteppedDown: d.metrics.stepDowns.Inc,
	})
	if err != nil {
		return fmt.Errorf("fast failover: %w", err)
	}
	return nil
}
