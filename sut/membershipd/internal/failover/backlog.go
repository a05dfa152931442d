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

// This file keeps a busy route open although its pongs are late.
//
// nats-server closes a route after too many unanswered pings. But a pong queues behind everything that was sent
// before it, so a backlog can close a healthy route, and the backlog is then lost. The detector counts every
// message, so it can tell a busy route from a dead one, and resets the count of unanswered pings on busy
// routes.

// maxRouteSilence is how long one route may deliver no message, while its peer is heard on another route, and
// still be kept open.
const maxRouteSilence = 10 * time.Second

// runPassive is [Run] for a node without fast failover. It only keeps busy routes open.
func runPassive(ctx context.Context, srv *server.Server) {
	routes := seam.RoutesOf(srv)
	d := newDetector(srv, DefaultAfter, slog.New(slog.DiscardHandler), func() {})
	workarounds := workaround.FromContext(ctx)
	for workarounds.On(workaround.RouteBacklog) && tick.Wait(ctx, tickInterval) {
		d.tick()
		d.keepBusyRoutesOpen(routes, workarounds)
	}
}

func (d *detector) keepBusyRoutesOpen(routes seam.Routes, workarounds *workaround.Set) {
	if workarounds.On(workaround.RouteBacklog) {
		workarounds.CountIf(routes.ForgetPings(d.routeIsAlive()), workaround.RouteBacklog)
	}
}

// routeIsAlive returns a predicate that reports whether a route should stay open although its pongs are late.
// The predicate takes the route's ID and the time of its last message.
func (d *detector) routeIsAlive() func(route uint64, received time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := d.now()
	peerHeard := map[uint64]bool{}
	for _, l := range d.links {
		for route := range l.received {
			peerHeard[route] = l.silence == 0
		}
	}
	return func(route uint64, received time.Time) bool {
		return peerHeard[route] && now.Sub(received) < maxRouteSilence
	}
}
