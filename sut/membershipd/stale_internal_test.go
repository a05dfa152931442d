package membershipd

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestACutOffNodeServesUsersForALimitedTime(t *testing.T) {
	t.Parallel()
	if DefaultConfig().AuthMaxStaleness == 0 {
		t.Error("there is no limit by default")
	}
	const limit = 5 * time.Second
	c := newInProcess(t, func(m *Config) { m.AuthMaxStaleness = limit })
	c.startAll()
	ann := c.add(t, c.api(c.admin, 0), "ann", "member")
	bob := c.add(t, c.api(c.admin, 0), "bob", "member")
	// connect logs in at the first node. The client gives up on a server after a few failed attempts.
	connect := func(otherServers ...string) (nc *nats.Conn) {
		untilTrue(t, "the user logs in", func() bool {
			var err error
			nc, err = c.login(ann, 0, nats.DontRandomize(), nats.MaxReconnects(10),
				nats.ReconnectWait(10*time.Millisecond), func(o *nats.Options) error {
					o.AllowReconnect = true
					return nil
				})
			return err == nil
		})
		if err := nc.SetServerPool(append([]string{c.url(0)}, otherServers...)); err != nil {
			t.Fatal(err)
		}
		return nc
	}
	healthy := servertest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, AlwaysEnableNonce: true})
	open, moving := connect(), connect(healthy.ClientURL())
	inbox, err := open.SubscribeSync(access.InboxByName("ann") + ".news")
	if err != nil {
		t.Fatal(err)
	}
	static, err := c.login(c.admin, 0)
	if err != nil {
		t.Fatal(err)
	}
	receives := func() bool {
		_, err := inbox.NextMsg(0)
		for err == nil { // earlier messages
			_, err = inbox.NextMsg(0)
		}
		if err := errors.Join(static.Publish(inbox.Subject, nil), servertest.Flush(static)); err != nil {
			t.Fatal("a static key:", err)
		}
		_ = servertest.Flush(open) // fails during a reconnect
		n, _, _ := inbox.Pending()
		return n > 0
	}
	untilTrue(t, "the user receives messages", receives)

	c.stop(1)
	c.stop(2)
	untilTrue(t, "the node's copy of the users is stale", func() bool { return c.nodes[0].status().Access.Stale })
	untilTrue(t, "the user receives nothing", func() bool { return !receives() })
	// After two authorization errors, nats.go would stop reconnecting for good.
	if _, err := c.login(bob, 0); err == nil || errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("want a closed connection, got %v", err)
	}
	if _, err := c.login(c.admin, 0); err != nil {
		t.Errorf("a static key: %v", err)
	}
	untilTrue(t, "a client moves to a healthy node", func() bool { return moving.ConnectedServerId() == healthy.ID() })
	untilTrue(t, "a client without another node keeps looking for one", func() bool {
		if open.IsClosed() {
			t.Fatal("the client has given up")
		}
		if receives() {
			t.Fatal("a parked client receives messages")
		}
		return open.Stats().Reconnects >= 3 && open.IsConnected()
	})

	c.start(1)
	untilTrue(t, "the user's subscription works again", receives)
}
