package client

import (
	"cmp"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// watchingDialer makes connections that end when the node is silent.
type watchingDialer struct{ nats.CustomDialer }

// watching wraps the dialer that nats.go would use.
func watching(n *nats.Options) watchingDialer {
	if n.CustomDialer != nil {
		return watchingDialer{n.CustomDialer}
	}
	d := *cmp.Or(n.Dialer, &net.Dialer{Timeout: cmp.Or(n.Timeout, nats.DefaultTimeout)})
	if n.AllowMultipathTCP != nil {
		d.SetMultipathTCP(*n.AllowMultipathTCP)
	}
	return watchingDialer{&d}
}

func (d watchingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := d.CustomDialer.Dial(network, address)
	if err != nil {
		return nil, err
	}
	c := &watchedConn{Conn: conn}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(pingEvery, c.count)
	return c, nil
}

// SkipTLSHandshake is how nats.go asks whether a program's dialer does TLS itself.
func (d watchingDialer) SkipTLSHandshake() bool {
	own, ok := d.CustomDialer.(interface{ SkipTLSHandshake() bool })
	return ok && own.SkipTLSHandshake()
}

// watchedConn closes itself if nothing arrives for PingInterval*MaxPings after a write. nats.go takes only a pong for a
// sign of life, and on a slow link that waits behind the node's messages. Here any byte counts.
//
// The time is counted in steps, so that a pause of this process is not taken for silence.
type watchedConn struct {
	net.Conn
	stale atomic.Bool

	mu       sync.Mutex
	timer    *time.Timer
	loggedIn bool
	asked    time.Time
	left     int // steps; 0 unless a write waits for a sign of life
}

// SetDeadline is how nats.go bounds the login, which may take longer than a ping. It lifts the deadline afterwards.
func (c *watchedConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loggedIn, c.left = t.IsZero(), 0
	return c.Conn.SetDeadline(t)
}

func (c *watchedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.loggedIn && c.left == 0 {
		c.left, c.asked = MaxPings*pingsPerInterval, time.Now()
		c.timer.Reset(pingEvery)
	}
	c.mu.Unlock()
	n, err := c.Conn.Write(p)
	return n, c.explain(err)
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	c.left = 0
	c.mu.Unlock()
	return n, c.explain(err)
}

func (c *watchedConn) explain(err error) error {
	if err != nil && c.stale.Load() {
		return nats.ErrStaleConnection
	}
	return err
}

func (c *watchedConn) count() {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case time.Since(c.asked) < pingEvery: // the step of an earlier write; the timer is set again
	case c.left > 1:
		c.left--
		c.timer.Reset(pingEvery)
	case c.left == 1:
		c.stale.Store(true)
		_ = c.Close() // nats.go sees its read fail, and reconnects
	}
}
