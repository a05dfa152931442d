package membershipd

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/streams"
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

// rendezvous delays the first start of a node's embedded server until all nodes of the cluster are
// up. With --new-cluster a majority is enough, and [Daemon.foundCluster] decides the rest.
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
type rendezvous struct {
	cfg     Config
	tls     *tls.Config // mutual, like that of routes; nil for plain text
	changed func()      // called when another node appears

	mu   sync.Mutex
	seen map[string]time.Time
	done chan struct{} // closed when the server may start
	once sync.Once
}

func newRendezvous(cfg Config, tls *tls.Config, changed func()) *rendezvous {
	return &rendezvous{cfg: cfg, tls: tls, changed: changed, seen: map[string]time.Time{}, done: make(chan struct{})}
}

// storeIsNew reports whether the embedded server never started on this data directory.
func storeIsNew(cfg Config) (bool, error) {
	_, err := os.Stat(filepath.Join(cfg.DataDir, "jetstream", streams.AccountSystem, "_js_", streams.MetaGroup))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("look for an earlier store: %w", err)
	}
	return false, nil
}

// wait returns true when the server may start, and false if ctx ended first.
func (r *rendezvous) wait(ctx context.Context) (met bool, err error) {
	l, err := net.Listen("tcp", r.cfg.ClusterListen)
	if err != nil {
		return false, fmt.Errorf("listen for routes: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { r.answer(&tasks, descriptors.Cluster.Listener(l)) })
	for _, route := range r.cfg.Routes {
		tasks.Go(func() { r.callAgain(ctx, route) })
	}
	select {
	case <-ctx.Done():
	case <-r.done:
		met = true
	}
	cancel()
	err = l.Close() // the server needs the address
	tasks.Wait()
	return met && err == nil, err
}

func (r *rendezvous) answer(tasks *sync.WaitGroup, l net.Listener) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // the caller went away, or file descriptors are short; it will call again
		}
		tasks.Go(func() { r.greet(conn) })
	}
}

// greet tells a caller that this node waits, and reads the caller's name.
func (r *rendezvous) greet(conn net.Conn) {
	defer conn.Close() //nolint:errcheck // nothing depends on it
	if conn.SetDeadline(time.Now().Add(gatherPatience)) != nil {
		return
	}
	if r.tls != nil {
		conn = tls.Server(conn, r.tls)
	}
	if _, err := fmt.Fprintf(conn, "UNIBUS WAIT %s %s\n", r.cfg.ClusterName, r.cfg.Name); err != nil {
		return
	}
	r.hear(readLine(conn), "UNIBUS HELLO ")
}

func (r *rendezvous) callAgain(ctx context.Context, route string) {
	t := time.NewTicker(gatherInterval)
	defer t.Stop()
	for n := 0; ; n++ {
		switch {
		case r.call(ctx, route):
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
func (r *rendezvous) call(ctx context.Context, route string) bool {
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
	if r.tls != nil {
		conn = tls.Client(conn, r.dialConfig(route))
	}
	line := readLine(conn)
	if strings.HasPrefix(line, "INFO ") {
		r.finish()
		return false
	}
	if !strings.HasPrefix(line, "UNIBUS WAIT ") {
		return false
	}
	// Greet first: hear may end the rendezvous, and this connection with it.
	if _, err := fmt.Fprintf(conn, "UNIBUS HELLO %s %s\n", r.cfg.ClusterName, r.cfg.Name); err == nil {
		r.hear(line, "UNIBUS WAIT ")
	}
	return true
}

// dialConfig expects a certificate for the called host.
func (r *rendezvous) dialConfig(route string) *tls.Config {
	c := r.tls.Clone()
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
func (r *rendezvous) hear(line, prefix string) {
	rest, ok := strings.CutPrefix(line, prefix)
	cluster, name, ok2 := strings.Cut(rest, " ")
	if !ok || !ok2 || cluster != r.cfg.ClusterName || name == r.cfg.Name || !streams.ValidName(name) {
		return
	}
	r.mu.Lock()
	_, known := r.seen[name]
	r.seen[name] = time.Now()
	r.mu.Unlock()
	if !known {
		r.changed()
	}
	if len(r.present())+1 >= r.need() {
		r.finish()
	}
}

// need returns how many nodes must meet, including this one.
func (r *rendezvous) need() int {
	if r.cfg.NewCluster {
		return len(r.cfg.Routes)/2 + 1
	}
	return len(r.cfg.Routes)
}

func (r *rendezvous) finish() { r.once.Do(func() { close(r.done) }) }

// present returns the other nodes that wait now.
func (r *rendezvous) present() []health.PeerFacts {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []health.PeerFacts
	for name, t := range r.seen {
		if age := time.Since(t); age <= gatherSeen {
			out = append(out, health.PeerFacts{Name: name, Age: age, Connected: true})
		}
	}
	return out
}
