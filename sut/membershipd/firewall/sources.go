package firewall

import (
	"net"
	"sync"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
)

// sources counts the open connections by address.
type sources struct {
	max  int // 0 means no limit
	mu   sync.Mutex
	open map[string]int
}

// admit returns the connection, or nil if its address has too many.
func (s *sources) admit(raw *net.TCPConn) net.Conn {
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
	return &sourced{TCPConn: raw, closed: func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.open[host]--; s.open[host] == 0 {
			delete(s.open, host)
		}
	}}
}

// sourced is a connection that counts until it is closed.
type sourced struct {
	*net.TCPConn
	once   sync.Once
	closed func()
}

// Close implements net.Conn.
func (c *sourced) Close() error {
	c.once.Do(c.closed)
	return c.TCPConn.Close()
}

// port accepts the connections that its sources and the budget of descriptors admit.
type port struct {
	*net.TCPListener
	sources *sources
	refuse  func(net.Conn, error) // has the last word to any other
}

// Accept implements net.Listener.
func (p port) Accept() (net.Conn, error) {
	for {
		raw, err := p.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if !descriptors.Clients.Fits() {
			p.refuse(raw, errNoFiles)
		} else if c := p.sources.admit(raw); c != nil {
			return c, nil
		} else {
			p.refuse(raw, errCrowded)
		}
		_ = raw.Close() // at once: it must not take a descriptor
	}
}
