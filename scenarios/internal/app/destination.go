package app

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
)

// This file decides where an HTTP driver's requests go when the test runs a copy of a Compose
// project. The user's real stack may be running on the same machine, and must not receive test
// requests by accident. A machine has too many names to list them all, so an address is rejected
// unless it is known to belong to the test, or the driver has 'outside: true'.
//
// A driver ([drive.Spec]) is a load generator from the experiment file. For example, if the service api publishes
// its port 8080 as 80, both http://api:8080 and http://localhost:80 lead to api:8080 in the copy.

// resolveInProject translates a driver's HOST:PORT to SERVICE:PORT in the test's copy of the
// project. It returns "" for a loopback port that may belong to one of the test's programs on the
// host, and an error for any other address.
func (c Config) resolveInProject(addr string) (string, error) {
	host, port, _ := net.SplitHostPort(addr)
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	if service, ok := c.Compose.Hosts[host]; ok {
		return net.JoinHostPort(service, port), nil
	}
	why := "the test's copy has no service " + host
	if isLoopback(host) {
		if i := slices.IndexFunc(c.Compose.Published, func(p Port) bool { return p.Published == port }); i >= 0 {
			return c.Compose.Published[i].address(), nil
		}
		if slices.ContainsFunc(c.Specs, func(s Spec) bool { return s.Service == "" }) { // some application runs on the host
			return "", nil
		}
		why = "the test's copy does not publish port " + port
	}
	return "", fmt.Errorf("%s may be your own stack: %s. Name a service and its own port, as in http://api:8080, "+
		"or give the driver 'outside: true'", addr, why)
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return strings.HasSuffix("."+host, ".localhost") || ip.IsLoopback() || ip.IsUnspecified()
}

// mustStayInTest reports whether the driver's HTTP requests may reach only what the test has started.
func (c Config) mustStayInTest(d drive.Spec) bool {
	return c.Compose != nil && d.HTTP != "" && !d.Outside
}

func (c Config) checkDestination(d drive.Spec) error {
	if !c.mustStayInTest(d) || c.Compose.notLoaded() { // without the Compose files, the service names are unknown
		return nil
	}
	if _, err := c.resolveInProject(d.Address()); err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	return nil
}

// checkPortsFree returns an error if something already listens on a host port at which a driver
// expects one of the test's programs. It must run before those programs start, when a listener cannot
// be the test's.
func (c Config) checkPortsFree(ctx context.Context) error {
	for _, d := range c.setupAndDriveSpecs() {
		if !c.mustStayInTest(d) {
			continue
		}
		if serviceAddr, err := c.resolveInProject(d.Address()); err != nil || serviceAddr != "" {
			continue // not a port on the host
		}
		if conn, err := (&net.Dialer{Timeout: healthTimeout}).DialContext(ctx, "tcp", d.Address()); err == nil {
			_ = conn.Close() // nothing was sent
			return fmt.Errorf("%s: %s answers before the test has started a program: stop your own stack, name a "+
				"service as in http://api:8080, or give the driver 'outside: true'", d.Name, d.Address())
		}
	}
	return nil
}

// dialer returns the dial function for a driver's HTTP requests.
func (g *Runner) dialer(d drive.Spec) func(ctx context.Context, network, addr string) (net.Conn, error) {
	dialFromHost := new(net.Dialer).DialContext
	if !g.mustStayInTest(d) {
		return dialFromHost
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		switch serviceAddr, err := g.resolveInProject(addr); {
		case err != nil:
			return nil, err
		case serviceAddr != "":
			return g.stack.Dial(ctx, serviceAddr)
		}
		return dialFromHost(ctx, network, addr)
	}
}
