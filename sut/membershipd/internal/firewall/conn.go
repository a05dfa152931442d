// Package firewall checks what NATS clients send before the embedded nats-server parses it.
//
// nats-server checks the subject that a client publishes to. It checks neither the subject that
// the client wants its answer on, nor the subject that a consumer delivers to, nor what headers ask
// for. A client can use these to make the server, or an honest service, publish where the client
// itself may not. The firewall refuses such messages.
//
//	client ==TLS== Conn.Read: checks control lines --> nats-server: parser, permissions, routing
//	                 ^
//	                 Permit(Rules), called by the authenticator at login
//
// To refuse a message, the firewall rewrites its control line so that nats-server refuses it and
// tells the client: "Permissions Violation for Publish with Reply of ...". A control line that it
// cannot read ends the connection, after an -ERR.
package firewall

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	minBuffer    = 1 << 10  // of an idle connection
	maxBuffer    = 16 << 10 // of a busy connection: a TLS record. One message may need more for a moment
	shortReads   = 8        // after so many small reads the buffer shrinks
	maxInspected = 1 << 20  // bytes of a message whose headers or payload are inspected
)

var errHandshake = errors.New("firewall: the client did not complete the TLS handshake")

// Conn is a client's connection, as nats-server sees it. Read must not be called concurrently.
type Conn struct {
	net.Conn            // what nats-server writes to: TLS, if there is any
	raw        net.Conn // below that
	socket     net.Conn // the network connection: raw, or what is below a websocket
	greeted    bool     // INFO is out; it precedes the TLS handshake
	handshaken atomic.Bool
	writes     atomic.Uint64
	uploads    uploadWindow
	order      publishOrder

	limits  Limits
	log     *slog.Logger                                // nil without a listener: then Read only returns a refusal
	client  atomic.Pointer[server.ClientAuthentication] // from the login on
	refused atomic.Bool

	// buf[r:ok] is checked and goes to the server next. Then follows insert, which replaces a
	// message, and then whatever the check of buf[next:w] lets through.
	buf            []byte
	r, ok, next, w int
	insert         []byte
	skip           int    // payload bytes that are still to come and need no check
	discard        int    // payload bytes that are still to come and that the server must not get
	need           int    // bytes that the next message takes up, if it must be checked as a whole
	login          bool   // CONNECT is on its way: the server must decide before anything else passes
	short          int    // small reads in a row
	last           []byte // the last control line of a plain publish; clients repeat it
	payload        int    // and what follows it
	rules          atomic.Pointer[Rules]

	translator atomic.Pointer[translator] // of what the server writes; nil for nothing to translate
	inboxes    [recentInboxes]string      // the last ones that were translated
	subscribed int

	workarounds *workaround.Set

	recentIDs [maxRecentIDs][]byte // of the last messages that had one
	idCount   int
	ahead     bool // something precedes the command in question that the server has not got yet
}

// Wrap returns the server's side of an accepted connection. config is nil for no TLS.
func Wrap(raw net.Conn, config *tls.Config) *Conn {
	c := &Conn{Conn: raw, raw: raw, socket: raw, limits: Limits{}.orDefaults(), buf: make([]byte, minBuffer)}
	if config != nil {
		c.Conn = tls.Server(raw, config)
	}
	return c
}

// Permit sets what the client may do from now on. Before the first call it may do nothing.
func (c *Conn) Permit(r Rules) {
	c.rules.Store(&r)
	if r.PlainInbox != "" && c.translator.Load() == nil {
		c.translator.Store(&translator{own: []byte(r.PlainInbox)})
	}
}

func (c *Conn) permitted() *Rules {
	if r := c.rules.Load(); r != nil {
		return r
	}
	return &Rules{}
}

// clientAddr leads from the address that nats-server tells an authenticator to the connection.
type clientAddr struct {
	net.Addr
	conn *Conn
}

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return clientAddr{c.raw.RemoteAddr(), c} }

// Of finds the connection of a client that is logging in. It returns false for a client that
// did not come through the firewall.
func Of(client server.ClientAuthentication) (*Conn, bool) {
	a, ok := client.RemoteAddress().(clientAddr)
	if ok {
		a.conn.client.Store(&client)
	}
	return a.conn, ok
}

// Client returns the client's network address.
func (c *Conn) Client() net.Addr { return c.raw.RemoteAddr() }

// Writes counts the calls of Write. It stands still while the client does not read.
func (c *Conn) Writes() uint64 { return c.writes.Load() }

// Write implements net.Conn. The first thing that nats-server writes is INFO, in plain text. It
// does not know about TLS, so the field that asks for it is added here.
func (c *Conn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	c.uploads.findAcks(p)
	switch {
	case !c.greeted && c.raw == c.Conn && bytes.HasPrefix(p, []byte("INFO {")):
		c.greeted = true
		_, err := c.raw.Write(c.greeting(p))
		return len(p), err
	case c.handshaken.Load() || c.raw == c.Conn:
		t := c.translator.Load()
		if t == nil {
			return c.Conn.Write(p)
		}
		t.apply(c.permitted())
		if _, err := c.Conn.Write(t.translate(p)); err != nil {
			return 0, err // then nats-server closes the connection
		}
		return len(p), nil
	case c.greeted: // the time to log in is over: writing would wait for the handshake
		return 0, errHandshake
	}
	c.greeted = true
	info := c.greeting(p)
	_, err := c.raw.Write(bytes.Replace(info, []byte("INFO {"), []byte(`INFO {"tls_required":true,`), 1))
	return len(p), err
}

// greeting returns the first INFO with the clients' limit in the place of the server's.
func (c *Conn) greeting(info []byte) []byte {
	field := func(limit int) []byte { return fmt.Appendf(nil, `"max_payload":%d`, limit) }
	return bytes.Replace(info, field(c.limits.serverPayload()), field(c.limits.Payload), 1)
}

// Close implements net.Conn. Closing TLS or a websocket may take seconds, and nats-server waits for
// it.
func (c *Conn) Close() error {
	switch {
	case c.refused.Load():
		go c.linger()
	case c.socket == c.Conn:
		return c.socket.Close()
	default:
		go c.Conn.Close() //nolint:errcheck // nothing depends on how it ends
	}
	return nil
}

// Drop closes the connection at once. Nothing more is written to it.
func (c *Conn) Drop() { _ = c.socket.Close() } // the client notices in any case

// Read implements net.Conn. nats-server calls it again only after it has processed what it got.
func (c *Conn) Read(p []byte) (n int, err error) {
	c.uploads.wait()
	if c.login && c.r == c.ok && len(c.insert) == 0 {
		c.login = false
		if wait := c.permitted().Wait; wait != nil {
			wait()
		}
	}
	for n < len(p) {
		switch {
		case c.r < c.ok:
			k := copy(p[n:], c.buf[c.r:c.ok])
			c.r, n = c.r+k, n+k
			continue
		case len(c.insert) > 0:
			k := copy(p[n:], c.insert)
			c.insert, n = c.insert[k:], n+k
			continue
		case c.login:
			return n, nil
		}
		err := c.check(n > 0)
		switch {
		case c.r < c.ok || len(c.insert) > 0:
			continue // an error comes up again at the next check
		case n > 0:
			return n, nil
		case err != nil:
			return 0, c.refuse(err)
		case c.next == c.w && c.skip >= maxBuffer: // a long payload needs no second copy
			n, err := c.Conn.Read(p[:min(len(p), c.skip-1)]) // check must see the last byte: see publishOrder.finish
			c.skip -= n
			return n, err
		}
		if err := c.fill(); err != nil {
			return 0, err
		}
	}
	return n, nil
}

// fill reads more behind what is not checked yet.
func (c *Conn) fill() error {
	rest, size := c.buf[c.next:c.w], len(c.buf)
	switch {
	case c.need > size:
		size = c.need
	case c.need > 0:
	case c.w == size && size < maxBuffer: // the last read filled it
		size *= 4
	case size > maxBuffer:
		size = maxBuffer
	case c.short > shortReads:
		size, c.short = max(minBuffer, size/4), 0
	}
	size = max(size, len(rest)+minBuffer/4)
	if size != len(c.buf) {
		c.buf = make([]byte, size)
	}
	c.r, c.ok, c.next, c.w = 0, 0, 0, copy(c.buf, rest)
	n, err := c.Conn.Read(c.buf[c.w:])
	if c.w += n; n == 0 && err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			return c.refuse(errPlainText)
		}
		return err
	}
	if c.short++; n > len(c.buf)/4 || len(c.buf) == minBuffer {
		c.short = 0
	}
	if !c.handshaken.Load() {
		c.handshaken.Store(true)
	}
	return nil
}
