package embedded

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// GuardPorts applies the file descriptor budget to the ports that nats-server listens on itself, until ctx ends.
func (s *Server) GuardPorts(ctx context.Context) {
	for !s.NATS.ReadyForConnections(time.Second) { // the server opens its route listener asynchronously
		if ctx.Err() != nil {
			return
		}
	}
	ports := seam.PortsOf(s.NATS)
	var guards sync.WaitGroup
	guard := func(use descriptors.Use, l *net.TCPListener) {
		if l == nil {
			return
		}
		if err := use.Guard(ctx, l); err != nil {
			s.cfg.Log.Warn("cannot limit the connections of a port", "address", l.Addr(), "error", err)
		}
	}
	guards.Go(func() { guard(descriptors.Cluster, ports.Routes) })
	guards.Go(func() { guard(descriptors.Clients, ports.Leafnodes) })
	guards.Go(func() { guard(descriptors.Clients, ports.Monitoring) })
	guards.Wait()
}

// CoalesceHeartbeats sends the heartbeats of idle Raft groups together, until ctx ends.
func (s *Server) CoalesceHeartbeats(ctx context.Context) {
	c := seam.HeartbeatBatcher{Server: s.NATS}
	for tick.Wait(ctx, seam.HeartbeatInterval) {
		c.SendHeartbeats(ctx, time.Now())
	}
}
