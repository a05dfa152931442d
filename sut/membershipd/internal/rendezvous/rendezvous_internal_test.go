package rendezvous

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/pki"
)

func newAuthority(t *testing.T, name string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(name)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func issue(t *testing.T, a *pki.Authority) pki.Pair {
	t.Helper()
	p, err := a.Issue(pki.Request{Name: "n", Hosts: []string{"127.0.0.1"}})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func certificate(t *testing.T, a *pki.Authority) tls.Certificate {
	t.Helper()
	c, err := issue(t, a).TLS()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// firstLine connects like a node or a client and returns the first line that it receives. With TLS
// 1.3 the dialer learns only then that its certificate was refused.
func firstLine(addr string, c *tls.Config) (string, error) {
	conn, err := net.DialTimeout("tcp", addr, servertest.WaitTimeout)
	if err != nil {
		return "", err
	}
	defer conn.Close() //nolint:errcheck // only read
	if err := conn.SetDeadline(time.Now().Add(servertest.WaitTimeout)); err != nil {
		return "", err
	}
	if c != nil {
		conn = tls.Client(conn, c)
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	if line != "" {
		return line, nil
	}
	return "", err
}

func TestRendezvousIsMutual(t *testing.T) {
	authority, clients := newAuthority(t, "routes"), newAuthority(t, "clients")
	routes := make([]string, 3)
	for i := range routes {
		p, err := loopback.Reserve()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Release() })
		routes[i] = p.Addr
	}
	ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
	defer cancel()
	met := make(chan string, len(routes))
	start := func(i int) {
		dir := t.TempDir()
		c := certs.Files{TLSClientAuth: certs.ClientAuthNone}
		c.ClusterTLSCert, c.ClusterTLSKey, c.ClusterTLSCA = filepath.Join(dir, "crt"), filepath.Join(dir, "key"),
			filepath.Join(dir, "ca")
		pair := issue(t, authority)
		for path, content := range map[string][]byte{c.ClusterTLSCert: pair.Cert, c.ClusterTLSKey: pair.Key,
			c.ClusterTLSCA: authority.PEM()} {
			if err := pki.WriteFile(path, content); err != nil {
				t.Fatal(err)
			}
		}
		cs, err := certs.New(c, routes, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		r := New(Config{Name: fmt.Sprint("n", i+1), Cluster: "unibus", Listen: routes[i], Routes: routes,
			TLS: cs.Of(certs.Routes).TLSConfig(), Changed: func() {}})
		go func() {
			if ok, err := r.Wait(ctx); ok && err == nil {
				met <- r.cfg.Name
				playServer(ctx, routes[i], r.cfg.TLS)
			}
		}()
	}
	start(0)
	start(1)
	good := &tls.Config{RootCAs: authority.Pool(), ServerName: "127.0.0.1",
		Certificates: []tls.Certificate{certificate(t, authority)}}
	waits := await.Until(ctx, gatherInterval, func() bool {
		line, _ := firstLine(routes[0], good)
		return strings.HasPrefix(line, "UNIBUS WAIT")
	})
	if !waits {
		t.Fatal("the first one does not wait")
	}
	for name, c := range map[string]*tls.Config{
		"plain": nil, "without a certificate": {RootCAs: authority.Pool(), ServerName: "127.0.0.1"},
		"with a client's": {RootCAs: authority.Pool(), ServerName: "127.0.0.1",
			Certificates: []tls.Certificate{certificate(t, clients)}},
	} {
		if hello(routes[0], c) {
			t.Errorf("a stranger %s is heard", name)
		}
	}
	select {
	case who := <-met:
		t.Fatalf("%s started without the third", who)
	default:
	}
	start(2)
	for range routes {
		select {
		case <-met:
		case <-ctx.Done():
			t.Fatal("they do not meet")
		}
	}
}

// playServer answers on the route address like the server that starts after the rendezvous. That
// releases a node whose last greeting timed out.
func playServer(ctx context.Context, addr string, c *tls.Config) {
	l, err := tls.Listen("tcp", addr, c)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = l.Close() })
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = fmt.Fprint(conn, "INFO {}\r\n") // a caller that gave up calls again
		_ = conn.Close()
	}
}

// A node leaves the rendezvous as soon as it has recorded the last other node. By then that node
// must have its greeting.
func TestRendezvousGreetsBeforeItRecords(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // nothing depends on it
	greeted := make(chan struct{})
	go func() {
		for line := ""; line != "UNIBUS HELLO unibus n1"; {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = fmt.Fprint(conn, "UNIBUS WAIT unibus n2\n") // a caller that gave up calls again
			line = readLine(conn)
			_ = conn.Close()
		}
		close(greeted)
	}()
	ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
	defer cancel()
	cfg := Config{Cluster: "unibus", Changed: func() {}}
	cfg.Name, cfg.Listen, cfg.Routes = "n1", "127.0.0.1:0", []string{"127.0.0.1:0", l.Addr().String()}
	cfg.Changed = func() {
		select {
		case <-greeted:
		case <-ctx.Done():
			t.Error("n1 recorded n2 before it greeted n2")
		}
	}
	if met, err := New(cfg).Wait(ctx); !met || err != nil {
		t.Fatalf("met %v, error %v", met, err)
	}
}

// hello claims to be the third node and returns whether it was greeted.
func hello(addr string, c *tls.Config) bool {
	conn, err := net.DialTimeout("tcp", addr, servertest.WaitTimeout)
	if err != nil {
		return false
	}
	defer conn.Close() //nolint:errcheck // nothing depends on it
	if conn.SetDeadline(time.Now().Add(servertest.WaitTimeout)) != nil {
		return false
	}
	if c != nil {
		conn = tls.Client(conn, c)
	}
	_, _ = fmt.Fprint(conn, "UNIBUS HELLO unibus n3\n") // refused or not understood
	line := readLine(conn)
	return strings.HasPrefix(line, "UNIBUS WAIT")
}

func FuzzRendezvousLines(f *testing.F) {
	for _, line := range []string{"UNIBUS WAIT unibus n2", "UNIBUS WAIT unibus n1", "UNIBUS WAIT other n2",
		"UNIBUS WAIT unibus", "UNIBUS WAIT unibus n2 n3", "UNIBUS WAIT unibus ../n2", "INFO {}", ""} {
		f.Add(line)
	}
	cfg := Config{Cluster: "unibus", Changed: func() {}}
	cfg.Name, cfg.Routes = "n1", []string{"n1:1", "n2:1", "n3:1"}
	f.Fuzz(func(t *testing.T, line string) {
		r := New(cfg)
		r.hear(line, "UNIBUS WAIT ")
		for name := range r.seen {
			if !streams.ValidName(name) || name == cfg.Name || !strings.HasSuffix(line, " "+name) {
				t.Errorf("%q made %q a node", line, name)
			}
		}
	})
}
