package servertest

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

// WaitForRoutes waits until the servers are fully connected by routes that will stay open. The servers must dial each
// other directly, without a proxy.
//
// Counting the routes is not enough. If two servers dial each other at the same time, each can put a different
// connection into the same slot of its pool, and then close the other connection as a duplicate. Both pools look full
// for a moment, but the slot is about to be empty for a second, and the messages for that route are lost. So
// WaitForRoutes also requires that each server has accepted as many routes as its peer has dialed.
func WaitForRoutes(t testing.TB, servers []*server.Server) {
	t.Helper()
	WaitUntil(t, "all routes are up", func() bool {
		for i, a := range servers {
			for _, b := range servers[:i] {
				if !connected(t, a, b) {
					return false
				}
			}
		}
		return true
	})
}

// connected reports whether a and b agree on a full route pool, and on the route that is reserved for the system
// account.
func connected(t testing.TB, a, b *server.Server) bool {
	t.Helper()
	for account, want := range map[string]int{"": server.DEFAULT_ROUTE_POOL_SIZE, a.SystemAccount().Name: 1} {
		dialedByA, acceptedByA := countRoutes(t, a, b, account)
		dialedByB, acceptedByB := countRoutes(t, b, a, account)
		if dialedByA+dialedByB != want || dialedByA != acceptedByB || dialedByB != acceptedByA {
			return false
		}
	}
	return true
}

// countRoutes counts srv's routes to peer that are reserved for the account. The account "" selects the pool.
func countRoutes(t testing.TB, srv, peer *server.Server, account string) (dialed, accepted int) {
	t.Helper()
	routez, err := srv.Routez(nil)
	must(t, err)
	listener := peer.ClusterAddr()
	if listener == nil { // the peer is still starting
		return 0, 0
	}
	for _, route := range routez.Routes {
		if route.RemoteID != peer.ID() || route.Account != account {
			continue
		}
		if route.Port == listener.Port { // DidSolicit is no help, because the server sets it on all routes of a pool
			dialed++
		} else {
			accepted++
		}
	}
	return dialed, accepted
}
