package seam

import (
	"context"
	"errors"
	"maps"
	"net"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// AllowAlone lets a server be the only member of its cluster. nats-server otherwise starts no Raft
// group until it has a route. So it gets the entry of another server that has no connections. Call
// it before the server starts.
func AllowAlone(srv *server.Server) {
	(*serverRoutes.of(srv))["none"] = make([]*client, *serverPoolSize.of(srv))
}

// SetOption takes a top-level key of a configuration, with its value as package conf returns it.
// nats-server's warnings, which are about outdated spellings, do not count.
func SetOption(o *server.Options, key string, value any) error {
	var errs, warnings []error
	processConfigFileLine(o, key, value, &errs, &warnings)
	return errors.Join(errs...)
}

// Ports are the listeners that a server opens itself. Each may be nil.
type Ports struct{ Routes, Leafnodes, Monitoring *net.TCPListener }

// PortsOf takes a server that is ready for connections.
func PortsOf(srv *server.Server) Ports {
	port := func(f field[server.Server, net.Listener]) *net.TCPListener {
		l, _ := f.under(serverLock, srv).(*net.TCPListener)
		return l
	}
	return Ports{port(serverRoutePort), port(serverLeafPort), port(serverMonitorPort)}
}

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

// Disk is the semaphore from which a server takes a token for each read and write.
type Disk chan struct{}

// DiskOf returns that of all stores and Raft logs.
func DiskOf(srv *server.Server) (Disk, error) {
	if err := Resolved(); err != nil {
		return nil, err
	}
	return *semaphoreTokens.of(*serverDisk.of(srv)), nil
}

// WhenInUse calls f as soon as a token is out, unless ctx ends. That token's return may wait for f.
func (d Disk) WhenInUse(ctx context.Context, f func()) {
	select {
	case d <- struct{}{}:
		f()
		<-d
	case <-ctx.Done():
	}
}
