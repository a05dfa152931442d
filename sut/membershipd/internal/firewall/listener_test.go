package firewall_test

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/pki"
)

// TestFitsThisServer fails after an upgrade of nats-server that moves the two unexported fields, or
// does not use them any more. Then read Install, and getServerListener in server.go.
func TestFitsThisServer(t *testing.T) {
	srv := start(t, true, nil)
	if err := dial(t, srv, alice).FlushTimeout(servertest.WaitTimeout); err != nil {
		t.Error("clients do not come through the firewall:", err)
	}
	if got := srv.Addr().String(); !strings.HasPrefix(got, "127.0.0.1:") {
		t.Error("the server does not know its address:", got)
	}
}

// secured returns the server's and the client's configuration.
func secured(t *testing.T) (srv, client *tls.Config) {
	t.Helper()
	ca, err := pki.NewAuthority("clients")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(pki.Request{Name: "server", Hosts: []string{"127.0.0.1"}, Usage: pki.Server})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}},
		&tls.Config{MinVersion: tls.VersionTLS13, RootCAs: ca.Pool()}
}

func TestTLS(t *testing.T) {
	config, client := secured(t)
	srv := start(t, true, config)
	nc := dial(t, srv, alice, nats.Secure(client))
	if state, err := nc.TLSConnectionState(); err != nil || state.Version != tls.VersionTLS13 {
		t.Error("no TLS:", err)
	}
	sub, err := nc.SubscribeSync("room.x")
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{0, 1, 15 << 10, 17 << 10, 900 << 10} {
		if err := nc.Publish("room.x", make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		if m, err := sub.NextMsg(servertest.WaitTimeout); err != nil || len(m.Data) != size {
			t.Fatalf("%d bytes: %v", size, err)
		}
	}
	if _, err := servertest.Dial("nats://"+srv.Addr().String(), nats.UserInfo(alice, "")); err == nil {
		t.Error("a client that does not trust the certificate is connected")
	}
}

// TestSilentClient holds that the server closes clients that do not log in in time.
func TestSilentClient(t *testing.T) {
	t.Parallel()
	config, _ := secured(t)
	for _, config := range []*tls.Config{nil, config} {
		srv := startWith(t, firewall.Options{TLS: config}, func(o *server.Options) { o.AuthTimeout = 1 })
		conn, err := net.Dial("tcp", srv.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close() //nolint:errcheck // the test has ended
		if err := conn.SetReadDeadline(time.Now().Add(servertest.WaitTimeout)); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(conn)
		if err != nil || !strings.HasPrefix(string(got), "INFO ") ||
			strings.Contains(string(got), `"tls_required":true`) != (config != nil) {
			t.Errorf("TLS %t: %q, %v", config != nil, got, err)
		}
	}
}

func TestLameDuck(t *testing.T) {
	srv := start(t, true, nil)
	told, closed := make(chan struct{}, 1), make(chan struct{}, 1)
	dial(t, srv, alice, nats.LameDuckModeHandler(func(*nats.Conn) { told <- struct{}{} }),
		nats.ClosedHandler(func(*nats.Conn) { closed <- struct{}{} }), nats.NoReconnect())
	address := srv.Addr().String()
	srv.LameDuckShutdown()
	for what, done := range map[string]chan struct{}{"told": told, "closed": closed} {
		select {
		case <-done:
		case <-time.After(servertest.WaitTimeout):
			t.Errorf("the client is not %s", what)
		}
	}
	if _, err := net.Dial("tcp", address); err == nil {
		t.Error("the listener is still open")
	}
}

// TestShutdownBeforeStart: the server waits for the accept loops of the listeners that it finds.
func TestShutdownBeforeStart(t *testing.T) {
	srv, address := prepare(t, true)
	wall := firewall.Options{Address: address, Fail: func(err error) { t.Error(err) }}
	if err := wall.Install(srv); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		srv.Shutdown()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(servertest.WaitTimeout):
		t.Error("the shutdown hangs")
	}
}

func TestAddressInUse(t *testing.T) {
	srv, address := prepare(t, true)
	taken, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close() //nolint:errcheck // the test has ended
	failed := make(chan error, 1)
	wall := firewall.Options{Address: address, Fail: func(err error) { failed <- err }}
	if err := wall.Install(srv); err != nil {
		t.Fatal(err)
	}
	go srv.Start()
	select {
	case err := <-failed:
		if _, ok := errors.AsType[*net.OpError](err); !ok {
			t.Error(err)
		}
	case <-time.After(servertest.WaitTimeout):
		t.Error("nothing is said")
	}
}

// TestOneSourceCannotTakeAllConnections opens connections that never log in.
func TestOneSourceCannotTakeAllConnections(t *testing.T) {
	srv, address := prepare(t, true)
	wall := firewall.Options{Address: address, PerSource: 3, Fail: func(err error) { t.Error(err) }}
	if err := wall.Install(srv); err != nil {
		t.Fatal(err)
	}
	srv.Start()
	if !srv.ReadyForConnections(servertest.WaitTimeout) {
		t.Fatal("the server does not start")
	}
	greeted := func() (net.Conn, bool) {
		t.Helper()
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() }) // some are closed already
		_ = c.SetReadDeadline(time.Now().Add(servertest.WaitTimeout))
		line, _ := bufio.NewReader(c).ReadString('\n')
		accepted := strings.HasPrefix(line, "INFO ")
		if !accepted && !strings.HasPrefix(line, "-ERR 'maximum connections exceeded") {
			t.Errorf("a refused client is told %q", line)
		}
		return c, accepted
	}
	var first net.Conn
	for i := range 5 {
		c, ok := greeted()
		if ok != (i < 3) {
			t.Errorf("connection %d: accepted %t", i+1, ok)
		}
		if i == 0 {
			first = c
		}
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(servertest.WaitTimeout); ; {
		if _, ok := greeted(); ok {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("a closed connection still counts")
		}
	}
}
