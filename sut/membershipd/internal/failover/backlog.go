package failover

import (
	"context"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// maxRouteSilence is how long one route may bring nothing while its peer is heard on another.
const maxRouteSilence = 10 * time.Second

// runPassive is the part of [Run] that a node without fast failover needs too: a backlog closes no route.
func runPassive(ctx context.Context, srv *server.Server) {
	routes := seam.OpenRoutes(srv)
	d := newDetector(srv, DefaultAfter, slog.New(slog.DiscardHandler), func() {})
	set := workaround.FromContext(ctx)
	for set.On(workaround.RouteBacklog) && tick.Wait(ctx, tickInterval) {
		d.tick()
		d.keepRoutes(routes, set)
	}
}

func (d *detector) keepRoutes(routes seam.Routes, set *workaround.Set) {
	if set.On(workaround.RouteBacklog) {
		set.CountIf(routes.ForgetPings(d.alive()), workaround.RouteBacklog)
	}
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
