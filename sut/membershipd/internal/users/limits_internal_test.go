package users

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// limiter lets every client in with the same limits.
type limiter struct {
	t      *testing.T
	limits access.Limits
}

func (l limiter) Check(c server.ClientAuthentication) bool {
	c.RegisterUser(&server.User{Username: "alice"})
	if err := setLimits(c, l.limits); err != nil {
		l.t.Error(err)
	}
	return true
}

// TestLimits fails when a new version of nats-server keeps the limits of a client elsewhere.
func TestLimits(t *testing.T) {
	t.Parallel()
	limits := access.Limits{Subscriptions: 3, Payload: 2000, Pending: 1 << 20}
	srv, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true,
		CustomClientAuthentication: limiter{t, limits},
		AuthTimeout:                patience.Seconds(),
		WriteDeadline:              time.Hour, // it would count the slow connection a second time
	})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !srv.ReadyForConnections(patience) {
		t.Fatal("the server does not start")
	}
	nc, failed := connect(t, srv)
	for range limits.Subscriptions + 1 {
		if _, err := nc.SubscribeSync("a"); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case err := <-failed:
		if !errors.Is(err, nats.ErrMaxSubscriptionsExceeded) {
			t.Errorf("one subscription too many: %v", err)
		}
	case <-time.After(patience):
		t.Error("one subscription too many is accepted")
	}

	nc, _ = connect(t, srv)
	if err := errors.Join(nc.Publish("b", make([]byte, limits.Payload)), servertest.Flush(nc)); err != nil {
		t.Errorf("a message of the largest size: %v", err)
	}
	if err := errors.Join(nc.Publish("b", make([]byte, limits.Payload+1)), servertest.Flush(nc)); err == nil {
		t.Error("a message over the limit is accepted")
	}

	raw, err := net.Dial("tcp", srv.Addr().String()) // it reads nothing
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close() //nolint:errcheck // the server has closed it
	if _, err := raw.Write([]byte("CONNECT {}\r\nSUB flood 1\r\n")); err != nil {
		t.Fatal(err)
	}
	for srv.NumSubscriptions() == 0 && await.Sleep(t.Context(), time.Millisecond) {
	}
	nc, _ = connect(t, srv)
	for range 20_000 {
		if err := nc.Publish("flood", make([]byte, limits.Payload)); err != nil {
			t.Fatal(err)
		}
	}
	if err := servertest.Flush(nc); err != nil {
		t.Fatal(err)
	}
	if n := srv.NumSlowConsumers(); n != 1 {
		t.Errorf("%d connections were closed because they do not read, want 1", n)
	}
}

func connect(t *testing.T, srv *server.Server) (*nats.Conn, <-chan error) {
	t.Helper()
	failed := make(chan error, 10)
	nc, err := servertest.Dial(srv.ClientURL(), nats.NoReconnect(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { failed <- err }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc, failed
}

// fakeConnections are open until they are closed.
type fakeConnections map[uint64]bool

func (f fakeConnections) Close(cid uint64)     { delete(f, cid) }
func (f fakeConnections) Open(cid uint64) bool { return f[cid] }

func TestConnectionsOfOneUser(t *testing.T) {
	p := New(Config{Node: "n1", Dir: t.TempDir()}, nil)
	open := fakeConnections{1: true, 2: true, 3: true}
	p.Use(open)
	for cid := range open {
		p.sessions.put(cid, session{rights: rights{name: "alice"}})
	}
	p.sessions.put(9, session{rights: rights{name: "bob"}})
	if p.hasRoom("alice", 3) || !p.hasRoom("alice", 4) || !p.hasRoom("bob", 2) {
		t.Error("the connections of a user are not counted")
	}
	open.Close(2)
	if !p.hasRoom("alice", 3) {
		t.Error("a connection that has ended still counts")
	}
}
