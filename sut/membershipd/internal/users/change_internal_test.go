package users

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const patience = servertest.WaitTimeout

// bus is one server whose users come from a Cache.
type bus struct {
	t     *testing.T
	srv   *server.Server
	cache *Cache
	last  access.Revisions

	tokens Tokens // nil refuses them
}

// clientsOf closes connections like the daemon.
type clientsOf struct{ srv *server.Server }

func (c clientsOf) Close(cid uint64)     { _ = c.srv.DisconnectClientByID(cid) }
func (c clientsOf) Open(cid uint64) bool { return c.srv.GetClient(cid) != nil }

func newBus(t *testing.T) *bus {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	b := &bus{t: t, cache: New(Config{Node: "n1", Dir: t.TempDir(), Enforce: true}, log)}
	b.cache.complete.Store(true)
	auth := NewIdentities("", nil, b.cache).Authenticator(log, func(bool) {})
	auth.AcceptTokens(func(ctx context.Context, token string) (string, time.Time, error) { return b.tokens(ctx, token) })
	port, err := loopback.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Release() })
	b.srv, err = server.NewServer(&server.Options{NoSigs: true, NoLog: true, AlwaysEnableNonce: true,
		AuthTimeout:                patience.Seconds(),
		WriteDeadline:              time.Hour,
		CustomClientAuthentication: auth, Accounts: []*server.Account{server.NewAccount(streams.AccountBus)}})
	if err != nil {
		t.Fatal(err)
	}
	wall := firewall.Options{Address: port.Addr, Fail: func(err error) { t.Error(err) }}
	if err := wall.Install(b.srv); err != nil {
		t.Fatal(err)
	}
	auth.Use(b.srv)
	b.cache.Use(clientsOf{b.srv})
	b.srv.Start()
	t.Cleanup(func() {
		b.srv.Shutdown()
		b.srv.WaitForShutdown()
	})
	if !b.srv.ReadyForConnections(patience) {
		t.Fatal("the server does not start")
	}
	return b
}

// put applies a record like a watcher. nil deletes.
func (b *bus) put(in access.Bucket, key string, record any) {
	b.t.Helper()
	var value []byte
	if record != nil {
		var err error
		if value, err = json.Marshal(record); err != nil {
			b.t.Fatal(err)
		}
	}
	b.last[in]++
	b.cache.Apply([]access.Record{{Bucket: in, Key: key, Revision: b.last[in], Value: value}})
	if q := b.cache.Index().Quarantined(); len(q) > 0 {
		b.t.Fatalf("the record is not valid: %+v", q)
	}
}

func (b *bus) level(room, user, level string) {
	b.t.Helper()
	b.put(access.Members, access.MemberKey(room, user),
		access.Member{Schema: access.Schema, Room: room, User: user, Level: level})
}

// peer is a connected user. Errors and the end of the connection arrive in failed.
type peer struct {
	*nats.Conn
	user   access.User
	failed chan error
}

// login adds a user and connects it.
func (b *bus) login(name, role string, options ...nats.Option) peer {
	b.t.Helper()
	kp, err := nkeys.CreateUser()
	if err != nil {
		b.t.Fatal(err)
	}
	public, err := kp.PublicKey()
	if err != nil {
		b.t.Fatal(err)
	}
	p := peer{user: access.User{Schema: access.Schema, Name: name, Key: public, Role: role},
		failed: make(chan error, 100)}
	b.put(access.Users, name, p.user)
	options = append(options, nats.Nkey(public, kp.Sign), nats.NoReconnect(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { p.failed <- err }),
		nats.ClosedHandler(func(*nats.Conn) { p.failed <- nats.ErrConnectionClosed }))
	p.Conn, err = servertest.Dial("nats://"+b.srv.Addr().String(), options...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(p.Close)
	return p
}

func (p peer) subscribe(t *testing.T, subject string) *nats.Subscription {
	t.Helper()
	sub, err := p.SubscribeSync(subject)
	if err := errors.Join(err, servertest.Flush(p.Conn)); err != nil {
		t.Fatal(err)
	}
	return sub
}

// send publishes, and waits until the server has the message.
func (p peer) send(t *testing.T, subject, text string) {
	t.Helper()
	if err := errors.Join(p.Publish(subject, []byte(text)), servertest.Flush(p.Conn)); err != nil {
		t.Fatal(err)
	}
}

// refused wants the server to have refused something about the subject.
func (p peer) refused(t *testing.T, subject string) {
	t.Helper()
	select {
	case err := <-p.failed:
		if !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), subject) {
			t.Errorf("want a refusal of %s, got: %v", subject, err)
		}
	case <-time.After(patience):
		t.Errorf("%s is not refused", subject)
	}
}

func (p peer) content(t *testing.T) {
	t.Helper()
	select {
	case err := <-p.failed:
		t.Errorf("%s: %v", p.user.Name, err)
	default:
	}
}

func room(name, owner string) access.Room {
	return access.Room{Schema: access.Schema, Name: name, Owner: owner, Subjects: []string{"chat." + name + ".>"}}
}

// TestChangesReachConnections changes what connected users may do.
func TestChangesReachConnections(t *testing.T) {
	b := newBus(t)
	worker := access.Role{Schema: access.Schema, Name: "worker", Publish: []string{"work.>"},
		Subscribe: []string{"work.>", "news.>", "ask.>"}, Deny: []string{"news.secret"}, Respond: true}
	b.put(access.Roles, worker.Name, worker)
	admin, alice := b.login("adam", access.RoleAdmin), b.login("alice", worker.Name)
	b.put(access.Rooms, "ops", room("ops", "adam"))

	t.Run("many at once lose no message", func(t *testing.T) { manyChanges(t, b, admin, alice) })

	t.Run("memberships", func(t *testing.T) {
		b.level("ops", "alice", access.LevelMember)
		heard := alice.subscribe(t, "chat.ops.>")
		alice.send(t, "chat.ops.a", "1")
		if m, err := heard.NextMsg(patience); err != nil || string(m.Data) != "1" {
			t.Fatalf("a new member: %v, %v", m, err)
		}
		b.level("ops", "alice", access.LevelObserver)
		alice.send(t, "chat.ops.a", "2")
		alice.refused(t, "chat.ops.a")
		admin.send(t, "chat.ops.a", "3")
		if m, err := heard.NextMsg(patience); err != nil || string(m.Data) != "3" {
			t.Errorf("an observer: %v, %v", m, err)
		}
		b.level("ops", "alice", "")
		alice.refused(t, "chat.ops.>")
		admin.send(t, "chat.ops.a", "4")
		alice.send(t, "work.end", "") // what the server had sent before has arrived
		if n, _, err := heard.Pending(); n > 0 {
			t.Errorf("a former member receives %d messages, %v", n, err)
		}
		alice.content(t)
	})

	t.Run("roles", func(t *testing.T) {
		news := alice.subscribe(t, "news.>")
		worker.Deny = append(worker.Deny, "news.internal")
		worker.Limits.Payload = 1000
		b.put(access.Roles, worker.Name, worker)
		admin.send(t, "news.internal", "denied")
		admin.send(t, "news.all", "allowed")
		if m, err := news.NextMsg(patience); err != nil || string(m.Data) != "allowed" {
			t.Errorf("the first message that is not denied: %v, %v", m, err)
		}
		alice.content(t)
		if err := alice.Publish("work.large", make([]byte, 1001)); err != nil {
			t.Fatal(err)
		}
		if err := <-alice.failed; !errors.Is(err, nats.ErrMaxPayload) && !errors.Is(err, nats.ErrConnectionClosed) {
			t.Errorf("a message over the new limit: %v", err)
		}
	})

	t.Run("who may not stay", func(t *testing.T) {
		carol, dora := b.login("carol", access.RoleMember), b.login("dora", access.RoleMember)
		carol.user.Disabled, dora.user.Role = true, access.RoleAdmin
		b.put(access.Users, "carol", carol.user)
		b.put(access.Users, "dora", dora.user)
		for _, p := range []peer{carol, dora} {
			select {
			case <-p.failed: //nolint:errcheck // any error will do
			case <-time.After(patience):
				t.Errorf("%s stays connected", p.user.Name)
			}
		}
	})
}

// manyChanges changes a user's memberships 200 times while the user sends, receives and answers.
func manyChanges(t *testing.T, b *bus, admin, alice peer) {
	const changes = 200
	var sent, received, answered, leaked atomic.Int64
	var stop atomic.Bool
	for subject, f := range map[string]nats.MsgHandler{
		"work.>": func(m *nats.Msg) {
			if n, err := strconv.ParseInt(string(m.Data), 10, 64); err != nil || n != received.Add(1) {
				t.Errorf("message %s arrives as number %d", m.Data, received.Load())
			}
		},
		"news.>": func(*nats.Msg) { leaked.Add(1) },
		"ask.>":  func(m *nats.Msg) { _ = m.Respond(nil) },
	} {
		sub, err := alice.Subscribe(subject, f)
		if err := errors.Join(err, servertest.Flush(alice.Conn)); err != nil {
			t.Fatal(err)
		}
		defer sub.Unsubscribe() //nolint:errcheck // the connection may have failed
	}
	done := make(chan error, 2)
	go func() {
		var err error
		for !stop.Load() && err == nil {
			err = errors.Join(alice.Publish("work.n", fmt.Append(nil, sent.Add(1))), servertest.Flush(alice.Conn))
		}
		done <- err
	}()
	go func() {
		var err error
		for !stop.Load() && err == nil {
			err = admin.Publish("news.secret", nil)
			_, e := admin.Request("ask.it", nil, patience)
			err = errors.Join(err, e)
			answered.Add(1)
		}
		done <- err
	}()
	for i := range changes {
		b.level("ops", "alice", []string{access.LevelMember, "", access.LevelObserver}[i%3])
		for before := sent.Load(); sent.Load() == before && await.Sleep(t.Context(), 50*time.Microsecond); {
			continue
		}
	}
	stop.Store(true)
	if err := errors.Join(<-done, <-done); err != nil {
		t.Error(err)
	}
	servertest.Eventually(func() bool { return received.Load() >= sent.Load() })
	if sent.Load() < changes || received.Load() != sent.Load() || answered.Load() == 0 || leaked.Load() > 0 {
		t.Errorf("sent %d, received %d, answered %d, denied messages received %d", sent.Load(), received.Load(),
			answered.Load(), leaked.Load())
	}
	alice.content(t)
}
