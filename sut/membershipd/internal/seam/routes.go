package seam

import (
	"errors"
	"maps"
	"reflect"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Routes are a server's connections to the others.
type Routes struct {
	srv        *server.Server
	serverLock offset[sync.RWMutex]
	lock       offset[sync.RWMutex]
	id         offset[uint64]
	received   offset[time.Time]
	pingsOut   offset[int]
	rtt        offset[time.Duration] // each pong sets it

	forgotten map[uint64]time.Duration // by route: its rtt when a ping was last forgotten
}

// OpenRoutes returns ErrServer if the routes cannot be reached.
func OpenRoutes(srv *server.Server) (Routes, error) {
	var errs []error
	s := structure{reflect.TypeFor[server.Server](), &errs}
	route := s.follow("accRoutes")
	ping := offset[int](route.container("ping", reflect.Struct).field.Offset)
	r := Routes{srv: srv, serverLock: find[sync.RWMutex](s, "mu"), lock: find[sync.RWMutex](route, "mu"),
		id: find[uint64](route, "cid"), received: find[time.Time](route, "lastIn"),
		rtt: find[time.Duration](route, "rtt"), forgotten: map[uint64]time.Duration{},
		pingsOut: ping + find[int](route.follow("ping"), "out")}
	return r, errors.Join(errs...)
}

// ForgetPings takes the pings of some routes as answered, so that nats-server does not close them as
// stale. alive gets a route's id, and when it last brought a message or ping. It must not block.
// overdue is true if a route has brought no pong since its previous ping.
func (r Routes) ForgetPings(alive func(id uint64, received time.Time) bool) (overdue bool) {
	before := maps.Clone(r.forgotten)
	clear(r.forgotten)
	serverLock := r.serverLock.of(unsafe.Pointer(r.srv))
	serverLock.RLock()
	defer serverLock.RUnlock()
	forEachRoute(r.srv, func(route unsafe.Pointer) {
		r.lock.of(route).Lock()
		defer r.lock.of(route).Unlock()
		id, rtt := *r.id.of(route), *r.rtt.of(route)
		was, known := before[id]
		waits := known && was == rtt
		if *r.pingsOut.of(route) > 0 && alive(id, *r.received.of(route)) {
			*r.pingsOut.of(route) = 0
			overdue, waits = overdue || waits, true
		}
		if waits {
			r.forgotten[id] = rtt
		}
	})
	return overdue
}

//go:linkname forEachRoute github.com/nats-io/nats-server/v2/server.(*Server).forEachRoute
func forEachRoute(srv *server.Server, visit func(route unsafe.Pointer))
