package seam

import (
	"context"
	"errors"
	"maps"
	"net"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file gives membershipd access to parts of its embedded nats-server that have no public API: routes, option
// parsing, listeners and the disk semaphore. An expression such as *serverRoutes.of(srv) is a private field of the
// server (layout.go), and functions such as forEachRoute are the server's own (links.go).

// AllowSingleNode lets a server be the only member of its cluster. nats-server's raft.run waits until the server has a
// route, so this adds a route entry, without connections, for a server that does not exist. Call it before the server
// starts.
func AllowSingleNode(srv *server.Server) {
	(*serverRoutes.of(srv))["none"] = make([]*client, *serverPoolSize.of(srv))
}

// SetOption applies one top-level key of a configuration file to o. value must be in the form that nats-server's
// package conf returns. The server's warnings, which are about deprecated spellings, are ignored.
func SetOption(o *server.Options, key string, value any) error {
	var errs, warnings []error
	processConfigFileLine(o, key, value, &errs, &warnings)
	return errors.Join(errs...)
}

// Ports holds the listeners that a server opens itself. Any of them may be nil.
type Ports struct{ Routes, Leafnodes, Monitoring *net.TCPListener }

// PortsOf returns the listeners of a server that is ready for connections.
func PortsOf(srv *server.Server) Ports {
	port := func(f field[server.Server, net.Listener]) *net.TCPListener {
		l, _ := f.readLocked(serverLock, srv).(*net.TCPListener)
		return l
	}
	return Ports{Routes: port(serverRouteListener), Leafnodes: port(serverLeafListener),
		Monitoring: port(serverHTTPListener)}
}

// Routes gives access to a server's route connections.
type Routes struct {
	srv              *server.Server
	rttAtClearedPing map[uint64]time.Duration // by route ID; removed once a pong has changed the RTT
}

// RoutesOf returns access to the server's routes, including routes that connect later.
func RoutesOf(srv *server.Server) Routes {
	return Routes{srv: srv, rttAtClearedPing: map[uint64]time.Duration{}}
}

// ForgetPings clears the count of unanswered pings on each route for which alive returns true, so that nats-server's
// client.processPingTimer does not close the route as stale. alive receives the route's ID and the time of its last
// inbound message or ping, and must not block.
//
// overdue reports whether it cleared a ping on a route that has sent no pong since its previous ping was cleared.
func (r Routes) ForgetPings(alive func(id uint64, received time.Time) bool) (overdue bool) {
	before := maps.Clone(r.rttAtClearedPing)
	clear(r.rttAtClearedPing)
	serverLock.of(r.srv).RLock()
	defer serverLock.of(r.srv).RUnlock()
	forEachRoute(r.srv, func(route *client) {
		clientLock.of(route).Lock()
		defer clientLock.of(route).Unlock()
		id, rtt := *clientID.of(route), *clientRTT.of(route)
		previousRTT, known := before[id]
		// Each pong updates the RTT, so an unchanged RTT means that no pong has arrived.
		awaitsPong := known && previousRTT == rtt
		if *clientPingsOut.of(route) > 0 && alive(id, *clientLastIn.of(route)) {
			*clientPingsOut.of(route) = 0
			overdue = overdue || awaitsPong
			awaitsPong = true // for the ping that was just cleared
		}
		if awaitsPong {
			r.rttAtClearedPing[id] = rtt
		}
	})
	return overdue
}

// DiskSemaphore is the semaphore that limits a server's concurrent disk I/O. The server receives a token from the
// channel before each read or write, and sends it back afterwards.
type DiskSemaphore chan struct{}

// DiskOf returns the semaphore that all of the server's stores and Raft logs share.
func DiskOf(srv *server.Server) (DiskSemaphore, error) {
	if err := CheckLayout(); err != nil {
		return nil, err
	}
	return *semaphoreTokens.of(*serverDisk.of(srv)), nil
}

// WhenInUse waits until disk I/O is in progress and then calls f, unless ctx is done first. The server may be unable to
// return its token until f has returned.
func (d DiskSemaphore) WhenInUse(ctx context.Context, f func()) {
	select {
	// The channel is full while the disk is idle, so this send succeeds only when the server has taken a token.
	case d <- struct{}{}:
		f()
		<-d
	case <-ctx.Done():
	}
}
