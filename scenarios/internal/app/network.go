package app

import (
	"io"
	"net"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// This file joins the networks of a Compose project to the tap.

// addresses returns where services find each node.
func (c *Compose) addresses() map[string]string {
	byNode := map[string]string{}
	for _, r := range slices.Backward(c.Routes) {
		byNode[r.Node] = net.JoinHostPort(r.Service, r.Port)
	}
	return byNode
}

// accept passes a connection on to the tap, or to the monitoring port of a node.
func (g *Guest) accept(a Arrival) {
	defer func() { _ = a.Close() }() // it may be closed already
	from := slices.IndexFunc(g.instances, func(in *instance) bool { return in.name == a.From })
	for _, n := range tap.Nodes(g.env.Cluster.Nodes()) {
		for _, r := range g.Compose.Routes {
			switch {
			case r.Service != a.Service || r.Node != n.Name:
			case a.Port == r.Port && from >= 0:
				g.instances[from].line.Serve(a, n)
			case a.Port == r.Port && a.unrecorded:
				passOn(a, n.Addr)
			case a.Port == r.Monitor:
				passOn(a, strings.TrimPrefix(n.Monitor, "http://"))
			}
		}
	}
}

func passOn(client net.Conn, addr string) {
	if server, err := net.DialTimeout("tcp", addr, healthWait); err == nil {
		join(client, server)
	}
}

// join copies both ways until the server closes.
func join(client, server net.Conn) {
	go func() {
		_, _ = io.Copy(server, client)
		_ = server.Close()
	}()
	_, _ = io.Copy(client, server)
}
