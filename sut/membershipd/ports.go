package membershipd

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// guardPorts holds the server's own listeners to the budget of descriptors, until ctx ends.
func (d *Daemon) guardPorts(ctx context.Context, srv *server.Server) error {
	for !srv.ReadyForConnections(time.Second) { // it listens for routes in the background
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the node stops
		}
	}
	ports, err := seam.PortsOf(srv)
	if err != nil {
		return err
	}
	var guards sync.WaitGroup
	guard := func(use descriptors.Use, l *net.TCPListener) {
		if l == nil {
			return
		}
		if err := use.Guard(ctx, l); err != nil {
			d.log.Warn("cannot limit the connections of a port", "address", l.Addr(), "error", err)
		}
	}
	guards.Go(func() { guard(descriptors.Cluster, ports.Routes) })
	guards.Go(func() { guard(descriptors.Clients, ports.Leafnodes) })
	guards.Go(func() { guard(descriptors.Clients, ports.Monitoring) })
	guards.Wait()
	return nil
}
