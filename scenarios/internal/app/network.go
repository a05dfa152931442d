package app

import (
	"io"
	"net"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// This file connects a user's Docker Compose project to the cluster under test.
//
// The test replaces each NATS service of the project with a relay, so that the application keeps its usual addresses.
// The relay hands each connection to this process, which forwards it to the node that the service's [Route] names.

// addresses maps each node's name to the address at which services reach it. If several routes lead
// to a node, the first one wins.
func (c *Compose) addresses() map[string]string {
	byNode := map[string]string{}
	for _, r := range slices.Backward(c.Routes) {
		byNode[r.Node] = net.JoinHostPort(r.Service, r.Port)
	}
	return byNode
}

// accept serves one connection from a relay until it closes. A client connection of an application instance goes
// through that instance's tap, the proxy that records its traffic. Helper commands and monitoring requests go directly
// to the node. Anything else is closed.
func (g *Runner) accept(conn IncomingConn) {
	defer func() { _ = conn.Close() }() // it may be closed already
	sender := slices.IndexFunc(g.instances, func(in *instance) bool { return in.name == conn.From })
	for _, node := range tap.Nodes(g.env.Cluster.Nodes()) {
		for _, route := range g.Compose.Routes {
			switch {
			case route.Service != conn.Service || route.Node != node.Name: // not this connection's route
			case conn.Port == route.Port && sender >= 0:
				g.instances[sender].tap.Serve(conn, node)
			case conn.Port == route.Port && conn.fromHelper:
				proxyTo(conn, node.Addr)
			case conn.Port == route.Monitor:
				proxyTo(conn, strings.TrimPrefix(node.Monitor, "http://"))
			}
		}
	}
}

// proxyTo forwards client to addr. If the node is unreachable, it just returns, and the caller closes client.
func proxyTo(client net.Conn, addr string) {
	if server, err := net.DialTimeout("tcp", addr, healthTimeout); err == nil {
		pipeConns(client, server)
	}
}

// pipeConns copies data in both directions until the server's connection ends.
func pipeConns(client, server net.Conn) {
	go func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	}()
	_, _ = io.Copy(client, server)
}
