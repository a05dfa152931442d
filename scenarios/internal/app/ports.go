package app

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// This file opens the published ports of a Compose project for programs on the host.

var portVariable = regexp.MustCompile(`\$\{PORT_\w+_\d+\}`)

// address is where the port leads within the project's networks.
func (p Port) address() string { return net.JoinHostPort(p.Service, p.Target) }

func (p Port) variable() string {
	return fmt.Sprintf("${PORT_%s_%s}", variableName(p.Service), p.Target)
}

// onHost returns all that the file gives to programs and commands on this machine; "" if there are none.
func (c Config) onHost() string {
	var texts []string
	for _, s := range c.Specs {
		texts = slices.Concat(texts, []string{s.Run, s.Go, s.Health}, s.Args, slices.Collect(maps.Values(s.Env)))
	}
	for _, d := range c.requests() {
		if d.In == "" {
			texts = append(texts, d.Run)
		}
	}
	for _, v := range c.Verify {
		if v.In == "" {
			texts = append(texts, v.Run)
		}
	}
	return strings.TrimSpace(strings.Join(texts, " "))
}

// HostNotes warn that programs and commands on this machine are not confined to the copy of a project.
func (c Config) HostNotes() []string {
	if c.onHost() == "" {
		return nil
	}
	return []string{"in the file's commands on this machine, Compose means the test's copy, also with -f or -p. " +
		"They can still reach your own files, containers and other ports; 'in: SERVICE' runs one inside the copy"}
}

func (c Config) checkPorts() error {
	if c.Compose == nil || c.Compose.unread() {
		return nil
	}
	var known []string
	for _, p := range c.Compose.Published {
		known = append(known, p.variable())
	}
	for _, variable := range portVariable.FindAllString(c.onHost(), -1) {
		if !slices.Contains(known, variable) {
			return fmt.Errorf("%s is none of the project's published ports %v: add it to the service's 'ports'", variable, known)
		}
	}
	return nil
}

// publish opens the ports on loopback. If the programs take theirs from variables, the ports are the test's
// own. Otherwise they must be free.
func (g *Guest) publish(ctx context.Context) error {
	text := g.onHost()
	if text == "" {
		return nil
	}
	byVariables, open := portVariable.MatchString(text), map[string]bool{}
	for _, p := range g.Compose.Published {
		port := p.Published
		if byVariables {
			port = "0"
		}
		if open[port] {
			continue
		}
		l, err := net.Listen("tcp", net.JoinHostPort(children{}.harnessIP(), port))
		if err != nil {
			return fmt.Errorf("a program on this machine would not reach the test's %s at port %s (%w): stop your own "+
				"stack, or give the program its ports as %s", p.Service, port, err, p.variable())
		}
		_, port, _ = net.SplitHostPort(l.Addr().String())
		open[port] = true
		g.listeners, g.ports = append(g.listeners, l), append(g.ports, p.variable(), port)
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
		pids := g.Compose.Project.Dialer(ctx, conn)
		g.accept(Arrival{Conn: conn, Service: p.Service, Port: p.Target, From: g.programAmong(pids),
			unrecorded: slices.Contains(pids, os.Getpid())})
		return
	}
	select {
	case <-g.up:
		if server, err := g.dialService(ctx, p); err == nil {
			join(conn, server)
		}
	default:
	}
}

// dialService waits for a service that still starts, such as a database without a health check. People start
// their programs after it.
func (g *Guest) dialService(ctx context.Context, p Port) (conn net.Conn, err error) {
	deadline := time.Now().Add(defaultWait)
	await.Until(ctx, watchEvery, func() bool {
		conn, err = g.stack.Dial(ctx, p.address())
		return err == nil || g.started.Load() || time.Now().After(deadline)
	})
	return conn, err
}

// programAmong returns the instance that is one of these processes, or "". If they are not known, a lone
// program is taken for it.
func (g *Guest) programAmong(pids []int) string {
	programs := g.some(func(in *instance) bool { return in.spec.Service == "" })
	for _, in := range programs {
		if p, ok := in.running().(*child); ok && slices.Contains(pids, p.cmd.Process.Pid) {
			return in.name
		}
	}
	if len(pids) == 0 && len(programs) == 1 {
		return programs[0].name
	}
	return ""
}
