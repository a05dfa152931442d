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
// nats-server closes a route after too many unanswered pings (client.processPingTimer). But a pong queues behind
// everything that was sent before it, so a backlog can close a healthy route, and the backlog is then lost. This node's
// failure detector counts every message, so it can tell a busy route from a dead one, and resets the count of
// unanswered pings on busy routes.

// maxRouteSilence is how long one route may deliver no message, while its peer is heard on another route, and
// still be kept open.
const maxRouteSilence = 10 * time.Second

// runPassive is [Run] for a node without fast failover. It only keeps busy routes open.
func runPassive(ctx context.Context, srv *server.Server) {
	routes := seam.RoutesOf(srv)
	ignoreChange := func() {}
	// The detector is needed only for its message counts, so discard its log and its reports of lost nodes.
	d := newDetector(srv, DefaultLostTimeout, slog.New(slog.DiscardHandler), ignoreChange)
	workarounds := workaround.FromContext(ctx)
	for workarounds.On(workaround.RouteBacklog) && tick.Wait(ctx, tickInterval) {
		d.tick()
		d.keepBusyRoutesOpen(routes, workarounds)
	}
}

// keepBusyRoutesOpen resets the count of unanswered pings on each live route, unless the operator has turned this
// workaround off. If it resets any, it counts a use of the workaround.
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
	peerHeard := map[uint64]bool{} // by route ID: the route's peer is not silent on all of its routes
	for _, peer := range d.links {
		for route := range peer.received {
			peerHeard[route] = peer.silence == 0
		}
	}
	return func(route uint64, received time.Time) bool {
		return peerHeard[route] && now.Sub(received) < maxRouteSilence
	}
}
