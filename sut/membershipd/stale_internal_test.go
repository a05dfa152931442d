package membershipd

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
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
	logsIn := func() bool {
		var err error
		open, err = c.login(ann, 0, nats.NoReconnect())
		return err == nil
	}
	untilTrue(t, "the user logs in", logsIn)

	c.stop(1)
	c.stop(2)
	untilTrue(t, "the node closes the user's connection", open.IsClosed)
	untilTrue(t, "the node's copy of the users is stale", func() bool { return c.nodes[0].status().Access.Stale })
	// After two authorization errors, nats.go would stop reconnecting for good.
	if _, err := c.login(ann, 0); err == nil || errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("want a closed connection, got %v", err)
	}
	if _, err := c.login(c.admin, 0); err != nil {
		t.Errorf("a static key: %v", err)
	}

	c.start(1)
	untilTrue(t, "the user logs in again", logsIn)
}
