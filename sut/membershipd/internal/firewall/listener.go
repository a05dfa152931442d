package firewall

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Install makes a server accept its clients through the firewall. The server must not have been
// started. Its own options must ask for neither TLS nor websockets: the firewall does both.
//
// nats-server has a field for a listener that exists already (getServerListener in server.go), and
// no function that sets it. So Install writes to two unexported fields. It returns
// seam.ErrServerMismatch if one of them is missing. If a later version ignores them, Of returns false
// for every client, and the authenticator refuses them all.
func (o Options) Install(srv *server.Server) error {
	return o.InstallContext(context.Background(), srv)
}

// InstallContext is Install for the daemon, whose context says which workarounds are on. The end of ctx has no effect.
func (o Options) InstallContext(ctx context.Context, srv *server.Server) (err error) {
	o.Log, o.Limits = cmp.Or(o.Log, slog.New(slog.DiscardHandler)), o.Limits.orDefaults()
	l := &listener{Options: o, arrivals: make(chan arrival), closed: make(chan struct{}),
		sources: addressLimiter{max: o.PerSource, open: map[string]int{}}, workarounds: workaround.FromContext(ctx)}
	if o.Websocket != nil {
		if l.websockets, err = seam.AdvertiseWebsocket(srv, o.Websocket); err != nil {
			return fmt.Errorf("advertise the websocket: %w", err)
		}
	}
	l.loopEnded, err = seam.SetListener(srv, l)
	return err
}

// listener opens its addresses when the server is ready to accept, and not before: until then,
// clients do better to try another node.
type listener struct {
	Options
	loopEnded  func()          // tells the server that its accept loop has ended
	websockets func() []string // the addresses of all nodes

	sources     addressLimiter
	workarounds *workaround.Set

	once     sync.Once
	ports    []net.Listener // the client port is first
	arrivals chan arrival   // from all of them
	closed   chan struct{}
}

type arrival struct {
	conn net.Conn
	err  error
}

// Addr implements net.Listener. The server's accept loop calls it first.
func (l *listener) Addr() net.Addr {
	l.once.Do(func() {
		l.open(l.Address, l.serveClients, writeErrLine)
		if w := l.Websocket; w != nil {
			l.open(net.JoinHostPort(w.Host, strconv.Itoa(w.Port)), l.serveWebsocket, func(c net.Conn, why error) {
				_, _ = fmt.Fprintf(c, "HTTP/1.1 429 %s\r\n\r\n", why) // with TLS, the handshake fails
			})
		}
	})
	if len(l.ports) == 0 {
		return &net.TCPAddr{}
	}
	return l.ports[0].Addr()
}

func (l *listener) open(address string, serve func(net.Listener), refuse func(net.Conn, error)) {
	listen := net.ListenConfig{KeepAlive: -1} // nats-server has pings of its own
	in, err := listen.Listen(context.Background(), "tcp", address)
	if err != nil {
		l.Fail(err)
		return
	}
	l.ports = append(l.ports, in)
	go serve(limitedListener{in.(*net.TCPListener), &l.sources, refuse})
}

// serveClients accepts clients until in is closed. The server pauses after an error.
func (l *listener) serveClients(in net.Listener) {
	for {
		c, err := in.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err == nil {
			c = l.wrap(c, l.TLS)
		}
		l.offer(c, err)
	}
}

func (l *listener) wrap(raw net.Conn, config *tls.Config) *Conn {
	c := Wrap(raw, config)
	c.limits, c.log, c.workarounds = l.Limits, l.Log, l.workarounds
	return c
}

// offer gives Accept its next result.
func (l *listener) offer(c net.Conn, err error) {
	select {
	case l.arrivals <- arrival{c, err}:
	case <-l.closed:
		if c != nil {
			_ = c.Close() // the client tries another node
		}
	}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.arrivals:
		return a.conn, a.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. The server then waits for its accept loop to end. If the server is
// shut down during its start, that loop never ran.
func (l *listener) Close() (err error) {
	close(l.closed)
	l.once.Do(func() { go l.loopEnded() })
	for _, p := range l.ports {
		err = errors.Join(err, p.Close())
	}
	return err
}
