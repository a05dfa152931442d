package failover

import (
	"context"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// maxRouteSilence is how long one route may bring nothing while its peer is heard on another.
const maxRouteSilence = 10 * time.Second

// KeepRoutes is the part of [Run] that a node without fast failover needs too: a backlog closes no route.
func KeepRoutes(ctx context.Context, srv *server.Server) error {
	routes, err := seam.OpenRoutes(srv)
	if err != nil {
		return err
	}
	d := newDetector(srv, slog.New(slog.DiscardHandler), func() {})
	for tick.Wait(ctx, tickInterval) {
		d.tick()
		routes.ForgetPings(d.alive())
	}
	return nil
}

// alive returns a test for the routes that shall stay open although their pongs are late. A pong waits
// behind all that was sent before it, and a route that closes loses that backlog.
func (d *detector) alive() func(route uint64, received time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, peerHeard := d.now(), map[uint64]bool{}
	for _, l := range d.links {
		for route := range l.received {
			peerHeard[route] = l.silence == 0
		}
	}
	return func(route uint64, received time.Time) bool {
		return peerHeard[route] && now.Sub(received) < maxRouteSilence
	}
}
