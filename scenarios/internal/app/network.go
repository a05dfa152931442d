package app

import (
	"io"
	"net"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// This file routes connections to a Compose project's replaced NATS services to the cluster.

// addresses maps each node's name to the address at which services reach it. If several routes lead
// to a node, the first one wins.
func (c *Compose) addresses() map[string]string {
	byNode := map[string]string{}
	for _, r := range slices.Backward(c.Routes) {
		byNode[r.Node] = net.JoinHostPort(r.Service, r.Port)
	}
	return byNode
}

// accept serves one connection until it closes. An instance's client connection goes through the
// tap. Helper commands and monitoring requests go directly to the node. Anything else is closed.
func (g *Guest) accept(a Arrival) {
	defer func() { _ = a.Close() }() // it may be closed already
	from := slices.IndexFunc(g.instances, func(in *instance) bool { return in.name == a.From })
	for _, n := range tap.Nodes(g.env.Cluster.Nodes()) {
		for _, r := range g.Compose.Routes {
			switch {
			case r.Service != a.Service || r.Node != n.Name:
			case a.Port == r.Port && from >= 0:
				g.instances[from].tap.Serve(a, n)
			case a.Port == r.Port && a.fromHelper:
				proxyTo(a, n.Addr)
			case a.Port == r.Monitor:
				proxyTo(a, strings.TrimPrefix(n.Monitor, "http://"))
			}
		}
	}
}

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
