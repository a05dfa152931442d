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

	"github.com/unibus/unibus/sut/base/await"
)

// This file makes a Compose project's published ports available to programs and commands on the
// host. The harness listens on loopback and forwards each connection into the test's copy of the
// project, or to the cluster if the port belongs to a replaced NATS service.
//
// For example, if the service db publishes 5432, a command can connect to 127.0.0.1:5432, or use ${PORT_DB_5432} to get
// a free port while the user's real stack is running.

var portVariable = regexp.MustCompile(`\$\{PORT_\w+_\d+\}`)

// address returns the port's SERVICE:PORT inside the project's networks.
func (p Port) address() string { return net.JoinHostPort(p.Service, p.Target) }

func (p Port) variable() string {
	return fmt.Sprintf("${PORT_%s_%s}", variableName(p.Service), p.Target)
}

// hostCommandText concatenates the command lines, arguments, environment values and health URLs of
// everything that runs on the host, for searching. It returns "" if nothing runs there.
func (c Config) hostCommandText() string {
	var texts []string
	for _, s := range c.Specs {
		texts = slices.Concat(texts, []string{s.Run, s.Go, s.Health}, s.Args, slices.Collect(maps.Values(s.Env)))
	}
	// The setup and driver commands, and below the verify commands, run on the host unless In names a service.
	for _, d := range c.setupAndDriveSpecs() {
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

// HostNotes returns a warning that commands on the host are not confined to the test's copy of the
// Compose project, or nil if there are no such commands.
func (c Config) HostNotes() []string {
	if c.hostCommandText() == "" {
		return nil
	}
	return []string{"in the file's commands on this machine, Compose means the test's copy, also with -f or -p. " +
		"They can still reach your own files, containers and other ports; 'in: SERVICE' runs one inside the copy"}
}

// checkPorts returns an error if a ${PORT_SERVICE_N} variable does not name a published port.
func (c Config) checkPorts() error {
	if c.Compose == nil || c.Compose.notLoaded() {
		return nil
	}
	var known []string
	for _, p := range c.Compose.Published {
		known = append(known, p.variable())
	}
	for _, variable := range portVariable.FindAllString(c.hostCommandText(), -1) {
		if !slices.Contains(known, variable) {
			return fmt.Errorf("%s is not one of the project's published ports %v: add it to the service's 'ports'",
				variable, known)
		}
	}
	return nil
}

// openHostPorts listens on loopback for each published port. If any host command uses a ${PORT_...}
// variable, all listeners get ephemeral ports. Otherwise they use the port numbers from the Compose
// files, which must be free.
func (g *Runner) openHostPorts(ctx context.Context) error {
	text := g.hostCommandText()
	if text == "" {
		return nil
	}
	byVariables := portVariable.MatchString(text)
	open := map[string]bool{}
	for _, p := range g.Compose.Published {
		port := p.Published
		if byVariables {
			port = "0"
		}
		if open[port] { // never true for "0": open has the ports that were actually assigned
			continue
		}
		l, err := net.Listen("tcp", net.JoinHostPort(processHost{}.harnessIP(), port))
		if err != nil {
			return fmt.Errorf("a program on this machine would not reach the test's %s at port %s (%w): stop your own "+
				"stack, or give the program its ports as %s", p.Service, port, err, p.variable())
		}
		_, port, _ = net.SplitHostPort(l.Addr().String())
		open[port] = true
		g.listeners = append(g.listeners, l)
		g.portReplacements = append(g.portReplacements, p.variable(), port) // an old and a new string
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go g.forward(context.WithoutCancel(ctx), conn, p)
			}
		}()
	}
	return nil
}

// forward serves one connection to a published port. A connection to a service other than NATS is
// closed if the project is not up yet.
func (g *Runner) forward(ctx context.Context, conn net.Conn, p Port) {
	defer func() { _ = conn.Close() }() // it may be closed already
	isNATS := slices.ContainsFunc(g.Compose.Routes, func(r Route) bool { return r.Service == p.Service })
	if isNATS {
		// All host programs share this port, so identify the client by its process and that process's ancestors. A
		// descendant of the harness that is not an instance is a helper command.
		pids := g.Compose.Project.Dialer(ctx, conn) // the process that opened conn, and then its ancestors
		g.accept(IncomingConn{Conn: conn, Service: p.Service, Port: p.Target, From: g.programAmong(pids),
			fromHelper: slices.Contains(pids, os.Getpid())})
		return
	}
	select {
	case <-g.projectUp:
		if server, err := g.dialService(ctx, p); err == nil {
			pipeConns(conn, server)
		}
	default:
	}
}

// dialService connects to a service. Before the faults begin it retries for up to defaultTimeout,
// because a service without a health check may still be starting, and a user would normally start a
// program only after its database is ready.
func (g *Runner) dialService(ctx context.Context, p Port) (conn net.Conn, err error) {
	deadline := time.Now().Add(defaultTimeout)
	await.Until(ctx, pollInterval, func() bool {
		conn, err = g.stack.Dial(ctx, p.address())
		return err == nil || g.faultsBegun.Load() || time.Now().After(deadline)
	})
	return conn, err
}

// programAmong returns the name of the application instance on the host whose process is in pids, or "". If pids is
// unknown (empty) and only one instance runs on the host, it assumes that instance.
func (g *Runner) programAmong(pids []int) string {
	programs := g.instancesWhere(func(in *instance) bool { return in.spec.Service == "" })
	for _, in := range programs {
		if p, ok := in.currentProcess().(*child); ok && slices.Contains(pids, p.cmd.Process.Pid) {
			return in.name
		}
	}
	if len(pids) == 0 && len(programs) == 1 {
		return programs[0].name
	}
	return ""
}
