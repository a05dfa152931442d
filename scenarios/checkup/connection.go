package checkup

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Connection asks through a client connection: every server if the user belongs to the system
// account, else the streams of the user's own account.
type Connection struct {
	Conn    *nats.Conn
	Timeout time.Duration // how long a server may be silent, beyond what a question is known to take

	apiPrefix string    // the prefix of the JetStream API; "" for the usual one
	link      *watchdog // nil unless [Connect] made the connection
}

func (c Connection) look(ctx context.Context, s *snapshot) error {
	nodes, err := c.discoverServers(ctx)
	if c.Conn.IsClosed() {
		err = cmp.Or(c.Conn.LastError(), nats.ErrConnectionClosed)
		s.recordMissing("the connection was closed", err.Error())
		return err
	}
	s.conns = append(s.conns, c)
	for _, n := range nodes {
		s.add(n)
		s.Access, s.askedAll = serversAccess, true
	}
	if len(nodes) > 0 {
		return nil
	}
	v := newAccountAPI(c).readAccount(ctx)
	s.views = append(s.views, v)
	if err != nil && isLackOfAccess(v.listErr) && !isLackOfAccess(err) { // it may well be the system account
		s.recordMissing("the servers", err.Error())
	}
	return nil
}

// isLackOfAccess reports whether err says that the user has no such access, and not that it has failed.
func isLackOfAccess(err error) bool {
	return errors.Is(err, errDenied) || errors.Is(err, nats.ErrNoResponders) ||
		hasErrorCode(err, codeNotEnabled) || hasErrorCode(err, codeNotEnabledForAccount)
}

// greeting is what a server tells every client.
func (c Connection) greeting() (n node) {
	n.ID, n.Name, n.Version = c.Conn.ConnectedServerId(), c.Conn.ConnectedServerName(), c.Conn.ConnectedServerVersion()
	n.Cluster.Name, n.Auth, n.TLS = c.Conn.ConnectedClusterName(), c.Conn.AuthRequired(), c.Conn.TLSRequired()
	if u, err := url.Parse(c.Conn.ConnectedUrl()); err == nil {
		n.Host = u.Hostname()
	}
	return n
}

func (c Connection) await(ctx context.Context, subject string, patience time.Duration) (context.Context, func()) {
	if c.link == nil {
		c.link = newWatchdog()
	}
	return c.link.requestContext(ctx, subject, c.Timeout+patience)
}

// request waits for one answer, for which the server may take longer by patience.
func (c Connection) request(ctx context.Context, m *nats.Msg, patience time.Duration) (*nats.Msg, error) {
	ctx, done := c.await(ctx, m.Subject, patience)
	defer done()
	answer, err := c.Conn.RequestMsgWithContext(ctx, m)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return answer, nil
}

// anonymous connects to the same server in the same way, but without a login. A client's
// certificate is one too.
func (c Connection) anonymous() (*nats.Conn, error) {
	from, o := c.Conn.Opts, nats.GetDefaultOptions()
	o.Url, o.Name, o.Timeout, o.AllowReconnect = redact(c.Conn.ConnectedUrl()), from.Name, c.Timeout, false
	o.Secure, o.TLSConfig, o.TLSHandshakeFirst = from.Secure, from.TLSConfig.Clone(), from.TLSHandshakeFirst
	o.RootCAsCB, o.ProxyPath = from.RootCAsCB, from.ProxyPath
	o.CustomDialer, o.SkipHostLookup, o.InProcessServer = from.CustomDialer, from.SkipHostLookup, from.InProcessServer
	if o.TLSConfig != nil {
		o.TLSConfig.Certificates, o.TLSConfig.GetClientCertificate = nil, nil
	}
	return o.Connect()
}

// Close closes the connection.
func (c Connection) Close() { c.Conn.Close() }

// redact removes what stands before the @ of each URL.
func redact(urls string) string {
	all := strings.Split(urls, ",")
	for i, u := range all {
		if at := strings.LastIndex(u, "@"); at >= 0 {
			scheme, _, _ := strings.Cut(u, "://")
			all[i] = scheme + "://" + u[at+1:]
		}
	}
	return strings.Join(all, ",")
}
