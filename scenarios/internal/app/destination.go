package app

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
)

// This file decides where the requests of an HTTP driver go. The user's own stack may run beside the copy of a
// Compose project, and this machine has many names. So an address is refused unless it is known to be the test's.

// inCopy returns the address in the project's networks that a driver means. It returns "" for a port of one of the
// test's programs on this machine.
func (c Config) inCopy(addr string) (string, error) {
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
		if slices.ContainsFunc(c.Specs, func(s Spec) bool { return s.Service == "" }) {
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

// confines reports whether a driver may only reach what the test has started.
func (c Config) confines(d drive.Spec) bool { return c.Compose != nil && d.HTTP != "" && !d.Outside }

func (c Config) checkDestination(d drive.Spec) error {
	if !c.confines(d) || c.Compose.unread() {
		return nil
	}
	if _, err := c.inCopy(d.Address()); err != nil {
		return fmt.Errorf("%s: %w", d.Name, err)
	}
	return nil
}

// checkVacant must precede the start of the test's programs. Whatever has their port by then is the user's own.
func (c Config) checkVacant(ctx context.Context) error {
	for _, d := range c.requests() {
		if !c.confines(d) {
			continue
		}
		if inside, err := c.inCopy(d.Address()); err != nil || inside != "" {
			continue
		}
		if conn, err := (&net.Dialer{Timeout: healthWait}).DialContext(ctx, "tcp", d.Address()); err == nil {
			_ = conn.Close() // nothing was sent
			return fmt.Errorf("%s: %s answers before the test has started a program: stop your own stack, name a "+
				"service as in http://api:8080, or give the driver 'outside: true'", d.Name, d.Address())
		}
	}
	return nil
}

// dialer returns how a driver connects.
func (g *Guest) dialer(d drive.Spec) func(ctx context.Context, network, addr string) (net.Conn, error) {
	fromHere := new(net.Dialer).DialContext
	if !g.confines(d) {
		return fromHere
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		switch inside, err := g.inCopy(addr); {
		case err != nil:
			return nil, err
		case inside != "":
			return g.stack.Dial(ctx, inside)
		}
		return fromHere(ctx, network, addr)
	}
}
