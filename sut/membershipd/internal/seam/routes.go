package seam

import (
	"errors"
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
}

// OpenRoutes returns ErrServer if the routes cannot be reached.
func OpenRoutes(srv *server.Server) (Routes, error) {
	var errs []error
	s := structure{reflect.TypeFor[server.Server](), &errs}
	route := s.follow("accRoutes")
	ping := offset[int](route.container("ping", reflect.Struct).field.Offset)
	r := Routes{srv: srv, serverLock: find[sync.RWMutex](s, "mu"), lock: find[sync.RWMutex](route, "mu"),
		id: find[uint64](route, "cid"), received: find[time.Time](route, "lastIn"),
		pingsOut: ping + find[int](route.follow("ping"), "out")}
	return r, errors.Join(errs...)
}

// ForgetPings takes the pings of some routes as answered, so that nats-server does not close them as
// stale. alive gets a route's id, and when it last brought a message or ping. It must not block.
func (r Routes) ForgetPings(alive func(id uint64, received time.Time) bool) {
	serverLock := r.serverLock.of(unsafe.Pointer(r.srv))
	serverLock.RLock()
	defer serverLock.RUnlock()
	forEachRoute(r.srv, func(route unsafe.Pointer) {
		r.lock.of(route).Lock()
		defer r.lock.of(route).Unlock()
		if alive(*r.id.of(route), *r.received.of(route)) {
			*r.pingsOut.of(route) = 0
		}
	})
}

//go:linkname forEachRoute github.com/nats-io/nats-server/v2/server.(*Server).forEachRoute
func forEachRoute(srv *server.Server, visit func(route unsafe.Pointer))
