package checkup

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/internal/release"
)

// port is a listener, and who connects to it.
type port struct {
	listener
	serves string
	used   bool
	// It takes the users of the client port, unless it has a login of its own. No server tells that.
	sharesUsers bool
}

func (n *node) ports() []port {
	routes := listener{Host: n.Cluster.Host, TLS: n.Cluster.TLS, CertUntil: n.Cluster.CertUntil}
	websocket, mqtt := n.Websocket.listener, n.MQTT.listener
	websocket.TLS, mqtt.TLS = !n.Websocket.NoTLS, !mqtt.CertUntil.IsZero() || n.hidesMQTTTLS()
	return []port{
		{n.listener, "clients", true, false},
		{routes, "routes", len(n.Routes) > 0, false},
		{n.Gateway.listener, "gateways", n.Gateway.Port != 0, false},
		{n.Leaf.listener, "leaf nodes", n.Leaf.Port != 0, true},
		{websocket, "websockets", websocket.Port != 0, true},
		{mqtt, "MQTT", mqtt.Port != 0, true},
	}
}

// hidesMQTTTLS reports whether the port for MQTT may have TLS without showing it. Only the end of its
// certificate tells, and not every server names that.
func (n *node) hidesMQTTTLS() bool {
	namesEnds := !n.CertUntil.IsZero() || !n.TLS && release.AtLeast(n.Version, "v2.12.4")
	return n.MQTT.TLSTimeout > 0 && n.MQTT.CertUntil.IsZero() && !namesEnds
}

func (p port) exposed() bool { return p.used && !loopback(p.Host) }

func loopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// anonymousLogin is an attempt to connect without a login. Nothing else tells: a server says
// auth_required with a no_auth_user too, and if only its system account has users.
type anonymousLogin struct {
	connect         func() (*nats.Conn, error) // nil if the server's address is not known
	tried, accepted bool
}

// reachAt takes the host of a server's monitoring port for that of its client port.
func (v *varz) reachAt(monitorURL string, secure *tls.Config, timeout time.Duration) {
	u, err := url.Parse(monitorURL)
	if err != nil || v.Port <= 0 {
		return
	}
	o := nats.GetDefaultOptions()
	o.Url = net.JoinHostPort(u.Hostname(), strconv.Itoa(v.Port))
	o.Name, o.Timeout, o.AllowReconnect = "chaos check", timeout, false
	if secure != nil && v.TLS {
		o.Secure, o.TLSConfig = true, &tls.Config{RootCAs: secure.RootCAs, MinVersion: tls.VersionTLS12}
	}
	v.anonymous.connect = o.Connect
}

// tryAnonymous tries each server once. A server that refuses writes a line to its log.
func tryAnonymous(ctx context.Context, s *snapshot) {
	known := map[string]anonymousLogin{}
	for _, c := range s.conns {
		known[c.Conn.ConnectedServerId()] = anonymousLogin{connect: c.anonymous}
	}
	if s.before != nil {
		for _, n := range s.before.Nodes {
			known[n.ID] = anonymousLogin{tried: n.anonymous.tried, accepted: n.anonymous.accepted}
		}
	}
	each(ctx, s.Nodes, func(n *node) {
		if a, ok := known[n.ID]; ok {
			n.anonymous = a
		}
		if n.anonymous.connect != nil && !n.Verify && !loopback(n.Host) {
			n.anonymous.try(n.ID)
		}
	})
}

func (a *anonymousLogin) try(serverID string) {
	nc, err := a.connect()
	if err != nil {
		alert := (*net.OpError)(nil) // of TLS: the server wants a certificate
		a.tried = errors.Is(err, nats.ErrAuthorization) || errors.As(err, &alert) && alert.Op == "remote error"
		return
	}
	defer nc.Close()
	a.accepted = nc.ConnectedServerId() == serverID // a forwarded port may lead elsewhere
	a.tried = a.accepted
}

func noAuthentication(s *snapshot) []Finding {
	var lines []string
	var untried []node
	for _, n := range s.Nodes {
		refused := n.anonymous.tried && !n.anonymous.accepted
		switch {
		case loopback(n.Host), n.Verify, refused:
		case !n.Auth:
			lines = append(lines, n.Name+" asks for no login")
		case n.anonymous.accepted:
			lines = append(lines, n.Name+" has users, and accepted a client without a login")
		default:
			untried = append(untried, n)
		}
		for _, p := range n.ports() {
			switch {
			case !p.exposed():
			case p.NoAuthUser != "":
				lines = append(lines, n.Name+" has the no_auth_user "+p.NoAuthUser+" for "+p.serves)
			case p.sharesUsers && !p.Verify && !refused:
				s.skip("logins for "+p.serves, "a look at the configuration: without users, such a port lets everybody in")
			}
		}
	}
	if len(untried) > 0 {
		s.skip("anonymous logins on "+names(untried), "the client URL of that server")
	}
	return found(lines)
}

func noTLS(s *snapshot) []Finding {
	var lines []string
	for _, n := range s.Nodes {
		if n.hidesMQTTTLS() && !loopback(n.MQTT.Host) {
			s.skip("TLS for MQTT", "a look at the configuration, or nats-server 2.12.4 or later")
		}
		for _, p := range n.ports() {
			if p.exposed() && !p.TLS {
				lines = append(lines, n.Name+" does not encrypt its port for "+p.serves)
			}
		}
	}
	return found(lines)
}

// renewBefore is how long before its end a certificate should be replaced.
const renewBefore = 14 * 24 * time.Hour

func certificateEnds(s *snapshot) []Finding {
	f := Finding{Severity: Warning}
	for _, n := range s.Nodes {
		for _, p := range n.ports() {
			left := p.CertUntil.Sub(n.Now)
			if p.CertUntil.IsZero() && p.used && p.TLS {
				s.skip("certificates for "+p.serves, "servers that tell when they end, as nats-server does from 2.12.4 on")
			}
			if p.CertUntil.IsZero() || left > renewBefore {
				continue
			}
			if left <= 0 {
				f.Severity = Critical
			}
			f.list("the certificate for " + p.serves + " of " + n.Name + " ends at " + p.CertUntil.Format(time.DateTime))
		}
	}
	return proven(f)
}
