package firewall

import (
	"net"
	"sync"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
)

// This file decides which incoming TCP connections the firewall accepts at all. It refuses a connection if its IP
// address (its "source") has too many open already, or if the node is close to its limit of open files. The remaining
// file descriptors are kept for routes and the store; see package descriptors.

// addressLimiter counts and limits the open connections per client IP address.
type addressLimiter struct {
	max  int // 0 means no limit
	mu   sync.Mutex
	open map[string]int
}

// admit counts a new connection, and returns a wrapper that is counted until it is closed. It returns nil if the
// connection's address is at its limit.
func (s *addressLimiter) admit(raw *net.TCPConn) net.Conn {
	host, _, err := net.SplitHostPort(raw.RemoteAddr().String())
	if err != nil || s.max == 0 {
		return raw
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[host] >= s.max {
		return nil
	}
	s.open[host]++
	return &countedConn{TCPConn: raw, closed: func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.open[host]--; s.open[host] == 0 {
			delete(s.open, host)
		}
	}}
}

// countedConn is a connection that releases its place in the addressLimiter when it is closed.
type countedConn struct {
	*net.TCPConn
	once   sync.Once
	closed func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.once.Do(c.closed)
	return c.TCPConn.Close()
}

// limitedListener is a listener that rejects connections beyond the per-address limit or the file descriptor budget.
type limitedListener struct {
	*net.TCPListener
	sources *addressLimiter
	refuse  func(net.Conn, error) // tells a rejected client why, before its connection is closed
}

// Accept implements net.Listener.
func (p limitedListener) Accept() (net.Conn, error) {
	for {
		raw, err := p.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if !descriptors.Clients.HasRoom() {
			p.refuse(raw, errNoFiles)
		} else if c := p.sources.admit(raw); c != nil {
			return c, nil
		} else {
			p.refuse(raw, errTooManyFromAddress)
		}
		_ = raw.Close() // without lingering, which would tie up a file descriptor
	}
}
