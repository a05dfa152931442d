package seam

import (
	"net"

	"github.com/nats-io/nats-server/v2/server"
)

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
