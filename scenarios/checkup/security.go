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

	"github.com/unibus/unibus/sut/base/release"
)

// This file checks how well the servers' ports are protected: authentication, TLS and certificate
// expiry. The first two ignore ports that listen only on a loopback address.
//
// The checks are part of 'chaos check', which inspects a user's running cluster. They read a snapshot of the servers'
// monitoring responses (varz). What a snapshot cannot show is reported as not checked, together with what would be
// needed to check it.

// port is one of a server's listeners, together with its purpose.
type port struct {
	listener
	clientKind string // who connects, as worded in the report
	enabled    bool
	// sharesUsers is set if the port accepts the client port's users unless it has its own
	// authorization. No monitoring endpoint shows which is the case.
	sharesUsers bool
}

func (n *node) ports() []port {
	routes := listener{Host: n.Cluster.Host, TLS: n.Cluster.TLS, CertExpiry: n.Cluster.CertExpiry}
	websocket, mqtt := n.Websocket.listener, n.MQTT.listener
	websocket.TLS = !n.Websocket.NoTLS
	// Give the MQTT port the benefit of the doubt, so that noTLS reports it as not checked and not as unencrypted.
	mqtt.TLS = !mqtt.CertExpiry.IsZero() || n.mqttTLSUnknown()
	return []port{
		{listener: n.listener, clientKind: "clients", enabled: true},
		{listener: routes, clientKind: "routes", enabled: len(n.Routes) > 0},
		{listener: n.Gateway.listener, clientKind: "gateways", enabled: n.Gateway.Port != 0},
		{listener: n.Leaf.listener, clientKind: "leaf nodes", enabled: n.Leaf.Port != 0, sharesUsers: true},
		{listener: websocket, clientKind: "websockets", enabled: websocket.Port != 0, sharesUsers: true},
		{listener: mqtt, clientKind: "MQTT", enabled: mqtt.Port != 0, sharesUsers: true},
	}
}

// mqttTLSUnknown reports whether the MQTT port may use TLS although varz does not show it. The only
// reliable sign of TLS on that port is a certificate expiry date, which older servers do not
// report.
func (n *node) mqttTLSUnknown() bool {
	// Servers report expiry dates from 2.12.4 on. One that omits the date for a TLS client port evidently does not.
	reportsExpiry := !n.CertExpiry.IsZero() || !n.TLS && release.AtLeast(n.Version, "v2.12.4")
	// The server sets a default TLSTimeout for every MQTT listener, with or without TLS.
	return n.MQTT.TLSTimeout > 0 && n.MQTT.CertExpiry.IsZero() && !reportsExpiry
}

func (p port) exposed() bool { return p.enabled && !isLoopback(p.Host) }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// anonymousLogin is an attempt to connect to a server without credentials. Trying is the only way
// to find out: a server also reports auth_required if it has a no_auth_user, or if only its system
// account has users.
type anonymousLogin struct {
	connect    func() (*nats.Conn, error) // nil if the server's address is not known
	conclusive bool                       // the server clearly accepted or refused the client
	accepted   bool
}

// prepareAnonymousLogin sets up v.anonymous for a server that was reached over HTTP. It assumes
// that the client port is on the same host as monitorURL.
func (v *varz) prepareAnonymousLogin(monitorURL string, tlsConfig *tls.Config, timeout time.Duration) {
	u, err := url.Parse(monitorURL)
	if err != nil || v.Port <= 0 {
		return
	}
	o := nats.GetDefaultOptions()
	o.Url = net.JoinHostPort(u.Hostname(), strconv.Itoa(v.Port))
	o.Name = "chaos check"
	o.Timeout = timeout
	o.AllowReconnect = false
	if tlsConfig != nil && v.TLS {
		// Copy only the CAs: a client certificate would be a credential.
		o.Secure, o.TLSConfig = true, &tls.Config{RootCAs: tlsConfig.RootCAs, MinVersion: tls.VersionTLS12}
	}
	v.anonymous.connect = o.Connect
}

// probeAnonymousLogins tries to connect to each exposed server without credentials. It reuses the
// results of the previous snapshot, because every refusal leaves an error in the server's log.
func probeAnonymousLogins(ctx context.Context, s *snapshot) {
	known := map[string]anonymousLogin{}
	for _, c := range s.conns {
		known[c.Conn.ConnectedServerId()] = anonymousLogin{connect: c.anonymous}
	}
	if s.before != nil {
		for _, n := range s.before.Nodes {
			// Leave connect nil, so that the server is not tried again.
			known[n.ID] = anonymousLogin{conclusive: n.anonymous.conclusive, accepted: n.anonymous.accepted}
		}
	}
	inParallel(ctx, s.Nodes, func(n *node) {
		if a, ok := known[n.ID]; ok {
			n.anonymous = a
		}
		needsClientCert := n.Verify
		if n.anonymous.connect != nil && !needsClientCert && !isLoopback(n.Host) {
			n.anonymous.try(n.ID)
		}
	})
}

func (a *anonymousLogin) try(serverID string) {
	nc, err := a.connect()
	if err != nil {
		alert := (*net.OpError)(nil) // a TLS alert, taken to mean that a client certificate is required
		a.conclusive = errors.Is(err, nats.ErrAuthorization) || errors.As(err, &alert) && alert.Op == "remote error"
		return
	}
	defer nc.Close()
	a.accepted = nc.ConnectedServerId() == serverID // a forwarded port may lead to another server
	a.conclusive = a.accepted
}

// noAuthentication finds ports that admit clients without credentials.
func noAuthentication(s *snapshot) []Finding {
	var lines []string
	var untried []node
	for _, n := range s.Nodes {
		refused := n.anonymous.conclusive && !n.anonymous.accepted
		needsClientCert, authRequired := n.Verify, n.Auth
		switch {
		case isLoopback(n.Host), needsClientCert, refused: // the client port is protected
		case !authRequired:
			lines = append(lines, n.Name+" does not require authentication")
		case n.anonymous.accepted:
			lines = append(lines, n.Name+" has users configured, but accepted a client without credentials")
		default:
			untried = append(untried, n)
		}
		for _, p := range n.ports() {
			switch {
			case !p.exposed():
			case p.NoAuthUser != "":
				lines = append(lines, n.Name+" sets no_auth_user to "+p.NoAuthUser+" for "+p.clientKind)
			// Such a port may be as open as the client port, which is not known to refuse anonymous clients.
			case p.sharesUsers && !p.Verify && !refused:
				s.recordSkipped("authentication for "+p.clientKind,
					"a manual check of the configuration, because without users such a port accepts any client")
			}
		}
	}
	if len(untried) > 0 {
		s.recordSkipped("anonymous logins on "+names(untried), "the client URL of that server")
	}
	return findingFrom(lines)
}

// noTLS finds exposed ports without TLS.
func noTLS(s *snapshot) []Finding {
	var lines []string
	for _, n := range s.Nodes {
		if n.mqttTLSUnknown() && !isLoopback(n.MQTT.Host) {
			s.recordSkipped("TLS for MQTT", "a manual check of the configuration, or nats-server 2.12.4 or later")
		}
		for _, p := range n.ports() {
			if p.exposed() && !p.TLS {
				lines = append(lines, n.Name+" does not encrypt its port for "+p.clientKind)
			}
		}
	}
	return findingFrom(lines)
}

// certRenewalMargin is how long before its expiry a certificate should be replaced.
const certRenewalMargin = 14 * 24 * time.Hour

// expiringCertificates finds certificates that expire within certRenewalMargin, by their server's clock.
// An expired certificate is critical.
func expiringCertificates(s *snapshot) []Finding {
	f := Finding{Severity: Warning}
	for _, n := range s.Nodes {
		for _, p := range n.ports() {
			left := p.CertExpiry.Sub(n.Now)
			if p.CertExpiry.IsZero() && p.enabled && p.TLS {
				s.recordSkipped("certificates for "+p.clientKind,
					"nats-server 2.12.4 or later, which reports when certificates expire")
			}
			if p.CertExpiry.IsZero() || left > certRenewalMargin {
				continue
			}
			if left <= 0 {
				f.Severity = Critical
			}
			f.addEvidence("the certificate for " + p.clientKind + " of " + n.Name + " expires at " +
				p.CertExpiry.Format(time.DateTime))
		}
	}
	return withEvidence(f)
}
