package seam

import (
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Routes are a server's connections to the others.
type Routes struct {
	srv       *server.Server
	forgotten map[uint64]time.Duration // by route: its rtt when a ping was last forgotten
}

// OpenRoutes covers later routes too.
func OpenRoutes(srv *server.Server) Routes { return Routes{srv, map[uint64]time.Duration{}} }

// ForgetPings takes the pings of some routes as answered, so that nats-server does not close them as
// stale. alive gets a route's id, and when it last brought a message or ping. It must not block.
// overdue is true if a route has brought no pong since its previous ping.
func (r Routes) ForgetPings(alive func(id uint64, received time.Time) bool) (overdue bool) {
	before := maps.Clone(r.forgotten)
	clear(r.forgotten)
	serverLock.of(r.srv).RLock()
	defer serverLock.of(r.srv).RUnlock()
	forEachRoute(r.srv, func(route *client) {
		clientLock.of(route).Lock()
		defer clientLock.of(route).Unlock()
		id, rtt := *clientID.of(route), *clientRTT.of(route)
		was, known := before[id]
		waits := known && was == rtt
		if *clientPingsOut.of(route) > 0 && alive(id, *clientReceived.of(route)) {
			*clientPingsOut.of(route) = 0
			overdue, waits = overdue || waits, true
		}
		if waits {
			r.forgotten[id] = rtt
		}
	})
	return overdue
}
