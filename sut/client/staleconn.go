package client

import (
	"cmp"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// This file detects a node that stops responding while its TCP connection stays open.
//
// nats.go accepts only a PONG as a sign of life. On a slow link, the PONG is queued behind the node's other messages,
// so a short ping timeout would drop a healthy connection. By default, [Connect] therefore
// disables that check (see withPings), and wraps the connection so that any received byte counts. nats.go still sends
// its pings, so an idle connection is checked too.

// A staleCheckDialer wraps each connection that it opens in a [staleCheckConn].
type staleCheckDialer struct{ nats.CustomDialer }

// newStaleCheckDialer wraps the dialer that nats.go would use with the options n.
func newStaleCheckDialer(n *nats.Options) staleCheckDialer {
	if n.CustomDialer != nil {
		return staleCheckDialer{n.CustomDialer}
	}
	d := *cmp.Or(n.Dialer, &net.Dialer{Timeout: cmp.Or(n.Timeout, nats.DefaultTimeout)})
	if n.AllowMultipathTCP != nil {
		d.SetMultipathTCP(*n.AllowMultipathTCP)
	}
	return staleCheckDialer{&d}
}

func (d staleCheckDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.CustomDialer.Dial(network, address)
	if err != nil {
		return nil, err
	}
	c := &staleCheckConn{Conn: conn}
	c.mu.Lock()
	defer c.mu.Unlock()
	// This only creates the timer. Its tick does nothing until Write has started a countdown.
	c.timer = time.AfterFunc(pingEvery, c.tick)
	return c, nil
}

// SkipTLSHandshake tells nats.go whether the wrapped dialer performs the TLS handshake itself.
func (d staleCheckDialer) SkipTLSHandshake() bool {
	skipper, ok := d.CustomDialer.(interface{ SkipTLSHandshake() bool })
	return ok && skipper.SkipTLSHandshake()
}

// A staleCheckConn closes itself if nothing arrives for PingInterval*MaxPings after a write.
//
// The timeout is counted in ticks of pingEvery, the interval of nats.go's pings, not with a single deadline. If this
// process is suspended, only one tick passes, so the pause is not mistaken for an unresponsive node.
type staleCheckConn struct {
	net.Conn
	stale atomic.Bool // the connection was closed because the timeout expired

	mu           sync.Mutex
	timer        *time.Timer
	loggedIn     bool      // the handshake is over; see SetDeadline
	waitingSince time.Time // when the write that started the countdown began
	ticksLeft    int       // until the connection is stale; 0 if no countdown is running
}

// SetDeadline sets the deadline, and suspends the stale check while a deadline is set. nats.go sets one for the login
// handshake, which may take longer than a ping, and clears it afterwards.
func (c *staleCheckConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loggedIn = t.IsZero()
	c.ticksLeft = 0
	return c.Conn.SetDeadline(t)
}

func (c *staleCheckConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.loggedIn && c.ticksLeft == 0 {
		c.ticksLeft = MaxPings * pingsPerInterval // pingsPerInterval ticks make one PingInterval
		c.waitingSince = time.Now()
		c.timer.Reset(pingEvery)
	}
	c.mu.Unlock()
	n, err := c.Conn.Write(p)
	return n, c.translateError(err)
}

func (c *staleCheckConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	c.ticksLeft = 0
	c.mu.Unlock()
	return n, c.translateError(err)
}

// translateError replaces the I/O error that follows a close by tick with [nats.ErrStaleConnection].
func (c *staleCheckConn) translateError(err error) error {
	if err != nil && c.stale.Load() {
		return nats.ErrStaleConnection
	}
	return err
}

// tick advances the countdown, and closes the connection when it runs out.
func (c *staleCheckConn) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case time.Since(c.waitingSince) < pingEvery: // a late tick of an earlier countdown; Write has reset the timer
	case c.ticksLeft > 1:
		c.ticksLeft--
		c.timer.Reset(pingEvery)
	case c.ticksLeft == 1:
		c.stale.Store(true)
		_ = c.Close() // nats.go sees its read fail, and reconnects
	}
}
