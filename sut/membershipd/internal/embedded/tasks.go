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

// This file has two background tasks that need the embedded server's private state, which package seam provides.

// GuardPorts closes new connections to the ports that nats-server listens on itself while the process is short of file
// descriptors, so that descriptors remain for the store. Each class of connections (a descriptors.Use) has its own
// threshold. GuardPorts runs until ctx ends.
func (s *Server) GuardPorts(ctx context.Context) {
	for !s.NATS.ReadyForConnections(time.Second) { // the server opens its route listener asynchronously
		if ctx.Err() != nil {
			return
		}
	}
	ports := seam.PortsOf(s.NATS)
	var guards sync.WaitGroup
	guard := func(use descriptors.Use, l *net.TCPListener) {
		if l == nil { // the server does not listen on this port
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

// CoalesceHeartbeats sends the heartbeats of idle Raft groups together, until ctx ends. In nats-server each leader has
// its own timer, so every group would cost each node a packet and a wake-up per second.
func (s *Server) CoalesceHeartbeats(ctx context.Context) {
	c := seam.HeartbeatBatcher{Server: s.NATS}
	for tick.Wait(ctx, seam.HeartbeatInterval) {
		c.SendHeartbeats(ctx, time.Now())
	}
}
