package seam

import (
	"errors"
	"net"
	"reflect"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Ports are the listeners that a server opens itself. Each may be nil.
type Ports struct{ Routes, Leafnodes, Monitoring *net.TCPListener }

// PortsOf takes a server that is ready for connections.
func PortsOf(srv *server.Server) (Ports, error) {
	var errs []error
	fields, at := structure{reflect.TypeFor[server.Server](), &errs}, unsafe.Pointer(srv)
	lock := find[sync.RWMutex](fields, "mu")
	port := func(name string) (l *net.TCPListener) {
		field := find[net.Listener](fields, name)
		if len(errs) == 0 {
			lock.of(at).RLock()
			defer lock.of(at).RUnlock()
			l, _ = (*field.of(at)).(*net.TCPListener)
		}
		return l
	}
	ports := Ports{port("routeListener"), port("leafNodeListener"), port("http")}
	return ports, errors.Join(errs...)
}
