package membershipd

import (
	"errors"
	"testing"
	"time"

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
	var open *nats.Conn
	untilTrue(t, "the user logs in", func() bool {
		var err error
		reconnect := func(o *nats.Options) error {
			o.AllowReconnect = true
			return nil
		}
		open, err = c.login(ann, 0, reconnect, nats.ReconnectWait(10*time.Millisecond))
		return err == nil
	})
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
	if _, err := c.login(ann, 0); err == nil || errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("want a closed connection, got %v", err)
	}
	if _, err := c.login(c.admin, 0); err != nil {
		t.Errorf("a static key: %v", err)
	}
	if !open.IsConnected() {
		t.Fatal("the client has to reconnect, and may give up before the quorum is back")
	}

	c.start(1)
	untilTrue(t, "the user's subscription works again", receives)
}
