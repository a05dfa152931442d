package users

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestTokens logs in with tokens. A token "KEY" names the user with that key.
func TestTokens(t *testing.T) {
	b := newBus(t)
	expires := time.Now().Add(time.Hour)
	b.tokens = func(_ context.Context, token string) (string, time.Time, error) {
		if !strings.HasPrefix(token, "U") {
			return "", time.Time{}, errors.New("not valid")
		}
		return token, expires, nil
	}
	b.put(access.Roles, "trader", access.Role{Schema: access.Schema, Name: "trader", Publish: []string{"orders.*"}})
	alice := b.login("alice", "trader").user
	site := b.login("east", access.RoleSite).user
	connect := func(login nats.Option) (peer, error) {
		p := peer{user: alice, failed: make(chan error, 100)}
		var err error
		p.Conn, err = servertest.Dial("nats://"+b.srv.Addr().String(), login, nats.NoReconnect(),
			nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { p.failed <- err }),
			nats.ClosedHandler(func(*nats.Conn) { p.failed <- nats.ErrConnectionClosed }))
		if err == nil {
			t.Cleanup(p.Close)
		}
		return p, err
	}
	for name, login := range map[string]nats.Option{
		"an invalid token":         nats.Token("x"),
		"a token of nobody's":      nats.Token("U" + alice.Key),
		"an empty password":        nats.UserInfo("alice", ""),
		"a name and no token":      nats.UserInfo(alice.Key, ""),
		"a token of a node's own":  nats.Token("U"),
		"a password that is wrong": nats.UserInfo("alice", "hunter2"),
	} {
		if _, err := connect(login); err == nil {
			t.Errorf("%s lets somebody in", name)
		}
	}
	if _, err := connect(nats.Token(site.Key)); err != nil {
		t.Errorf("a user whose role gives nothing: %v", err)
	}
	for name, login := range map[string]nats.Option{
		"token": nats.Token(alice.Key), "password": nats.UserInfo("whoever", alice.Key),
	} {
		p, err := connect(login)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		p.send(t, "orders.1", "")
		p.content(t)
		p.send(t, "secrets.1", "")
		p.refused(t, "secrets.1")
	}

	t.Run("expires", func(t *testing.T) {
		expires = time.Now().Add(300 * time.Millisecond)
		p, err := connect(nats.Token(alice.Key))
		if err != nil {
			t.Fatal(err)
		}
		p.gone(t)
		expires = time.Now().Add(time.Hour)
	})
	t.Run("disabled", func(t *testing.T) {
		p, err := connect(nats.Token(alice.Key))
		if err != nil {
			t.Fatal(err)
		}
		alice.Disabled = true
		b.put(access.Users, "alice", alice)
		p.gone(t)
		if _, err := connect(nats.Token(alice.Key)); err == nil {
			t.Error("a disabled user logs in")
		}
	})
}

// gone waits until the server has closed the connection.
func (p peer) gone(t *testing.T) {
	t.Helper()
	for {
		select {
		case err := <-p.failed:
			if errors.Is(err, nats.ErrConnectionClosed) {
				return
			}
		case <-time.After(patience):
			t.Fatal("the user stays connected")
		}
	}
}
