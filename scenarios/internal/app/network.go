package app

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/tap"
)

// This file joins the networks of a Compose project to the tap, to drivers, and to programs on the host.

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
			case a.Port == r.Monitor:
				if monitor, err := net.DialTimeout("tcp", strings.TrimPrefix(n.Monitor, "http://"), healthWait); err == nil {
					join(a, monitor)
				}
			}
		}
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

// dial connects a driver. A published port of the project leads to the test's copy, never to the user's.
func (g *Guest) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	if g.stack != nil {
		if ip := net.ParseIP(host); host != "localhost" && !ip.IsLoopback() && !ip.IsUnspecified() {
			return g.stack.Dial(ctx, addr)
		}
		for _, p := range g.Compose.Published {
			if p.Published == port {
				return g.stack.Dial(ctx, net.JoinHostPort(p.Service, p.Target))
			}
		}
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// onHost returns all that the file gives to programs and commands on this machine; "" if there are none.
func (c Config) onHost() string {
	var texts []string
	for _, s := range c.Specs {
		texts = slices.Concat(texts, []string{s.Run, s.Go}, s.Args, slices.Collect(maps.Values(s.Env)))
	}
	for _, d := range c.Drive {
		if d.In == "" {
			texts = append(texts, d.Run)
		}
	}
	for _, v := range c.Verify {
		if v.In == "" {
			texts = append(texts, v.Run)
		}
	}
	return strings.Join(texts, "")
}

// publish opens the project's published ports on loopback, for programs on the host. If those take their
// ports from variables, the ports are the test's own. Otherwise they must be free.
func (g *Guest) publish(ctx context.Context) error {
	text, open := g.onHost(), map[string]bool{}
	for _, p := range g.Compose.Published {
		variable, port := fmt.Sprintf("${PORT_%s_%s}", variableName(p.Service), p.Target), p.Published
		if text == "" || open[port] {
			continue
		}
		open[port] = true
		if strings.Contains(text, "${PORT_") {
			port = "0"
		}
		l, err := net.Listen("tcp", net.JoinHostPort(children{}.harnessIP(), port))
		if err != nil {
			return fmt.Errorf("a program on this machine would not reach the test's %s at port %s (%w): stop your own "+
				"stack, or give the program its ports as %s", p.Service, port, err, variable)
		}
		_, port, _ = net.SplitHostPort(l.Addr().String())
		g.listeners, g.ports = append(g.listeners, l), append(g.ports, variable, port)
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go g.forward(context.WithoutCancel(ctx), conn, p)
			}
		}()
	}
	return nil
}

func (g *Guest) forward(ctx context.Context, conn net.Conn, p Port) {
	defer func() { _ = conn.Close() }() // it may be closed already
	if slices.ContainsFunc(g.Compose.Routes, func(r Route) bool { return r.Service == p.Service }) {
		a := Arrival{Conn: conn, Service: p.Service, Port: p.Target}
		if programs := g.some(func(in *instance) bool { return in.spec.Service == "" }); len(programs) == 1 {
			a.From = programs[0].name // of several, the port does not tell which one dials
		}
		g.accept(a)
		return
	}
	select {
	case <-g.up:
		if server, err := g.stack.Dial(ctx, net.JoinHostPort(p.Service, p.Target)); err == nil {
			join(conn, server)
		}
	default:
	}
}
