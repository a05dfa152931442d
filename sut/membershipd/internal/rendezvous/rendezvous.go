// Package rendezvous delays the first start of a node's embedded server until all nodes of the cluster are
// up. With --new-cluster a majority is enough, and package founding decides the rest.
//
// The first election needs the votes of all nodes. nats-server asks for them within a second of its
// start, and again only after 4 to 9 s. So nodes with a new store meet on their route addresses and
// start together:
//
//	store exists ------------------------------------------------> start
//	new store -> all other nodes wait here too ------------------> start
//	          -> another server answers ("INFO ...") ------------> start: the cluster exists or is forming
//	          -> otherwise: wait
//
// The listener says "UNIBUS WAIT cluster name", then the caller "UNIBUS HELLO cluster name". With
// TLS for routes, both sides need a route certificate. Without TLS a stranger can make a node start
// too early, which does no more harm than a start without the rendezvous.
package rendezvous

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	gatherInterval = 40 * time.Millisecond  // between two calls to an absent node
	gatherIdle     = 250 * time.Millisecond // the same after a while; an arriving node calls first
	gatherPresent  = 500 * time.Millisecond // the same to a node that waits too: each call is a TLS handshake
	gatherEager    = 50                     // calls with the short interval
	gatherPatience = 500 * time.Millisecond
	gatherSeen     = 2 * time.Second // how long a node counts as present after its last sign
	gatherLine     = 256             // longest line of the protocol
)

// Config describes the node that waits.
type Config struct {
	Name, Cluster string
	Listen        string      // its address for routes
	Routes        []string    // of all nodes, including this one
	Majority      bool        // a majority of the nodes is enough
	TLS           *tls.Config // mutual, like that of routes; nil for plain text
	Changed       func()      // called when another node appears
}

// A Meeting is one node's wait for the others.
type Meeting struct {
	cfg Config

	mu   sync.Mutex
	seen map[string]time.Time
	done chan struct{} // closed when the server may start
	once sync.Once
}

// New returns a Meeting that has not begun.
func New(cfg Config) *Meeting {
	return &Meeting{cfg: cfg, seen: map[string]time.Time{}, done: make(chan struct{})}
}

// Wait returns true when the server may start, and false if ctx ended first.
func (m *Meeting) Wait(ctx context.Context) (met bool, err error) {
	l, err := net.Listen("tcp", m.cfg.Listen)
	if err != nil {
		return false, fmt.Errorf("listen for routes: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { m.answer(&tasks, descriptors.Cluster.Listener(l)) })
	for _, route := range m.cfg.Routes {
		tasks.Go(func() { m.callAgain(ctx, route) })
	}
	select {
	case <-ctx.Done():
	case <-m.done:
		met = true
	}
	cancel()
	err = l.Close() // the server needs the address
	tasks.Wait()
	return met && err == nil, err
}

func (m *Meeting) answer(tasks *sync.WaitGroup, l net.Listener) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // the caller went away, or file descriptors are short; it will call again
		}
		tasks.Go(func() { m.greet(conn) })
	}
}

// greet tells a caller that this node waits, and reads the caller's name.
func (m *Meeting) greet(conn net.Conn) {
	defer conn.Close() //nolint:errcheck // nothing depends on it
	if conn.SetDeadline(time.Now().Add(gatherPatience)) != nil {
		return
	}
	if m.cfg.TLS != nil {
		conn = tls.Server(conn, m.cfg.TLS)
	}
	if _, err := fmt.Fprintf(conn, "UNIBUS WAIT %s %s\n", m.cfg.Cluster, m.cfg.Name); err != nil {
		return
	}
	m.hear(readLine(conn), "UNIBUS HELLO ")
}

func (m *Meeting) callAgain(ctx context.Context, route string) {
	t := time.NewTicker(gatherInterval)
	defer t.Stop()
	for n := 0; ; n++ {
		switch {
		case m.call(ctx, route):
			t.Reset(gatherPresent)
		case n >= gatherEager:
			t.Reset(gatherIdle)
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// call asks one address, which may be this node's own. It reports whether a node waits there.
func (m *Meeting) call(ctx context.Context, route string) bool {
	ctx, cancel := context.WithTimeout(ctx, gatherPatience)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", route)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // nothing depends on it
	if conn.SetDeadline(time.Now().Add(gatherPatience)) != nil {
		return false
	}
	raw := conn // the callback may run while conn is replaced
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Now()) })
	defer stop()
	if m.cfg.TLS != nil {
		conn = tls.Client(conn, m.dialConfig(route))
	}
	line := readLine(conn)
	if strings.HasPrefix(line, "INFO ") {
		m.finish()
		return false
	}
	if !strings.HasPrefix(line, "UNIBUS WAIT ") {
		return false
	}
	// Greet first: hear may end the rendezvous, and this connection with it.
	if _, err := fmt.Fprintf(conn, "UNIBUS HELLO %s %s\n", m.cfg.Cluster, m.cfg.Name); err == nil {
		m.hear(line, "UNIBUS WAIT ")
	}
	return true
}

// dialConfig expects a certificate for the called host.
func (m *Meeting) dialConfig(route string) *tls.Config {
	c := m.cfg.TLS.Clone()
	c.ServerName, _, _ = net.SplitHostPort(route) // the settings were checked
	return c
}

func readLine(conn net.Conn) string {
	br := bufio.NewReaderSize(conn, gatherLine)
	line, err := br.ReadSlice('\n')
	if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
		return ""
	}
	return strings.TrimSpace(string(line)) // a server's INFO is longer than the buffer, and its beginning is enough
}

// hear records the sender of line, if that is another node of this cluster.
func (m *Meeting) hear(line, prefix string) {
	rest, ok := strings.CutPrefix(line, prefix)
	cluster, name, ok2 := strings.Cut(rest, " ")
	if !ok || !ok2 || cluster != m.cfg.Cluster || name == m.cfg.Name || !streams.ValidName(name) {
		return
	}
	m.mu.Lock()
	_, known := m.seen[name]
	m.seen[name] = time.Now()
	m.mu.Unlock()
	if !known {
		m.cfg.Changed()
	}
	if len(m.Present())+1 >= m.Need() {
		m.finish()
	}
}

// Need returns how many nodes must meet, including this one.
func (m *Meeting) Need() int {
	if m.cfg.Majority {
		return len(m.cfg.Routes)/2 + 1
	}
	return len(m.cfg.Routes)
}

func (m *Meeting) finish() { m.once.Do(func() { close(m.done) }) }

// Present returns the other nodes that wait now.
func (m *Meeting) Present() []health.PeerFacts {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []health.PeerFacts
	for name, t := range m.seen {
		if age := time.Since(t); age <= gatherSeen {
			out = append(out, health.PeerFacts{Name: name, Age: age, Connected: true})
		}
	}
	return out
}
