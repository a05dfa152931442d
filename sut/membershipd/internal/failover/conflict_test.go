package failover_test

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

func TestDeposedLeaderDropsItsTail(t *testing.T) {
	const entries = 150 // nats-server needs minutes for them
	c := newCluster(t, 3)
	c.populate()
	publish := func(node int, payload string) (last uint64) {
		nc := c.connect(node, "BUS")
		for range entries {
			before, _, _ := c.member("S0", node).Progress()
			c.check(nc.Publish("S0", []byte(payload)))
			c.until("the log has the message", func() bool {
				last, _, _ = c.member("S0", node).Progress()
				return last > before
			})
		}
		return last
	}

	deposed := c.leaderOf("S0", 0, 1, 2)
	c.stop[deposed]() // or it would step down
	c.set(closed, deposed, c.except(deposed)...)
	publish(deposed, "dropped")
	c.activate(deposed)
	last := publish(c.leaderOf("S0", c.except(deposed)...), "kept")
	c.set(open, deposed, c.except(deposed)...)
	c.until("the deposed leader has applied the other log", func() bool {
		_, _, applied := c.member("S0", deposed).Progress()
		return applied >= last
	})

	replica, _ := unexported.MachineOf(c.servers[deposed], "BUS", "S0")
	for seq := uint64(1); seq <= entries; seq++ {
		m, err := unexported.Read(replica.Store().LoadMsg(seq, nil))
		c.check(err)
		if string(m.Body) != "kept" {
			t.Fatalf("message %d is %q", seq, m.Body)
		}
	}
}
