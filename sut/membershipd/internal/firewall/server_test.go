package firewall_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// alice may use the room "room.>" and read the stream ORDERS. Other users may do everything.
const alice = "alice"

var alicePermissions = &server.Permissions{
	Subscribe: &server.SubjectPermission{Allow: []string{"_INBOX_alice.>", "room.>"}},
	Publish: &server.SubjectPermission{Allow: []string{
		"_INBOX_alice.>", "room.>", "svc.>", "$KV.mine.>", "$JS.API.INFO", "$JS.API.STREAM.INFO.ORDERS",
		"$JS.API.DIRECT.GET.ORDERS.>",
		"$JS.API.STREAM.MSG.GET.ORDERS", "$JS.API.CONSUMER.CREATE.ORDERS", "$JS.API.CONSUMER.CREATE.ORDERS.>",
		"$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.*", "$JS.API.CONSUMER.INFO.ORDERS.*", "$JS.API.CONSUMER.DELETE.ORDERS.*",
		"$JS.API.CONSUMER.MSG.NEXT.ORDERS.*", "$JS.ACK.ORDERS.>", "$JS.FC.ORDERS.>",
	}},
}

func below(subject string, prefixes ...string) bool {
	for _, p := range prefixes {
		if strings.HasPrefix(subject, p) {
			return true
		}
	}
	return false
}

var aliceRules = firewall.Rules{
	Inboxes:      []string{"_INBOX_alice."},
	PlainInbox:   "_INBOX_alice.-.",
	MayPublish:   func(s string) bool { return below(s, "room.", "svc.") },
	MaySubscribe: func(s string) bool { return below(s, "room.") },
}

// logins lets everybody in by name. Without a guard, it accepts clients that came past the
// firewall.
type logins struct{ guarded bool }

func (l logins) Check(c server.ClientAuthentication) bool {
	name := c.GetOpts().Username
	conn, ok := firewall.Of(c)
	if !ok {
		if l.guarded {
			return false
		}
	} else if name == alice {
		conn.Permit(aliceRules)
	} else {
		conn.Permit(firewall.Rules{Everything: true})
	}
	u := &server.User{Username: name}
	if name == alice {
		u.Permissions = alicePermissions
	}
	c.RegisterUser(u)
	return true
}

// start runs one server with JetStream. config is nil for no TLS.
func start(t testing.TB, guarded bool, config *tls.Config) *server.Server {
	t.Helper()
	if guarded {
		return startWith(t, firewall.Options{TLS: config})
	}
	srv, _ := prepare(t, false)
	return run(t, srv)
}

// startWith runs a server behind a firewall with these options.
func startWith(t testing.TB, o firewall.Options, changes ...func(*server.Options)) (srv *server.Server) {
	t.Helper()
	srv, o.Address = prepare(t, true, append(changes, o.Limits.Apply)...)
	o.Fail = func(err error) { t.Error(err) }
	if err := o.Install(srv); err != nil {
		t.Fatal(err)
	}
	return run(t, srv)
}

func run(t testing.TB, srv *server.Server) *server.Server {
	t.Helper()
	srv.Start()
	if !srv.ReadyForConnections(servertest.WaitTimeout) {
		t.Fatal("the server does not start")
	}
	return srv
}

func freeAddress(t testing.TB) *net.TCPAddr {
	t.Helper()
	port, err := loopback.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Release() })
	addr, err := net.ResolveTCPAddr("tcp", port.Addr)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func prepare(t testing.TB, guarded bool, changes ...func(*server.Options)) (*server.Server, string) {
	t.Helper()
	addr := freeAddress(t)
	o := &server.Options{
		Host: addr.IP.String(), Port: addr.Port, NoSigs: true, NoLog: true, JetStream: true, StoreDir: t.TempDir(),
		DisableJetStreamBanner:     true,
		CustomClientAuthentication: logins{guarded}, LameDuckDuration: 300 * time.Millisecond,
		LameDuckGracePeriod: 50 * time.Millisecond,
		AuthTimeout:         servertest.WaitTimeout.Seconds(),
	}
	for _, change := range changes {
		change(o)
	}
	srv, err := server.NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	return srv, addr.String()
}

func dial(t testing.TB, srv *server.Server, name string, more ...nats.Option) *nats.Conn {
	t.Helper()
	opts := append([]nats.Option{nats.UserInfo(name, ""), nats.CustomInboxPrefix("_INBOX_" + name),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}, more...)
	nc, err := servertest.Dial("nats://"+srv.Addr().String(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// speak logs in without a client library.
func speak(t testing.TB, srv *server.Server, name string) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", srv.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fprintf(conn, "CONNECT {\"user\":%q,\"headers\":true,\"no_responders\":true,\"protocol\":1}\r\n",
		name); err != nil {
		t.Fatal(err)
	}
	return conn.(*net.TCPConn)
}

// say sends text, and returns everything that the server answers until it has processed it.
func say(t testing.TB, srv *server.Server, name, text string) string {
	t.Helper()
	conn := speak(t, srv, name)
	defer conn.Close() //nolint:errcheck // the test has ended
	if err := conn.SetDeadline(time.Now().Add(servertest.WaitTimeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, text+"PING\r\n"); err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for r := bufio.NewReader(conn); ; {
		line, err := r.ReadString('\n')
		all.WriteString(line)
		if err != nil || line == "PONG\r\n" {
			return all.String()
		}
	}
}

func contextOf(t testing.TB, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(t.Context(), d)
}
