package failover_test

import (
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

func TestDeposedLeaderDropsItsTail(t *testing.T) {
	const entries = 150 // nats-server needs minutes for them
	c := newCluster(t, 3)
	c.populate()
	member := func(node int) server.RaftNode {
		replica, _ := unexported.MachineOf(c.servers[node], "BUS", "S0")
		return replica.Node()
	}
	leaderOf := func(nodes ...int) (i int) {
		c.until("the stream has a leader", func() bool {
			i = slices.IndexFunc(nodes, func(node int) bool { return c.servers[node].JetStreamIsStreamLeader("BUS", "S0") })
			return i >= 0
		})
		return nodes[i]
	}
	publish := func(node int, payload string) (last uint64) {
		nc := c.connect(node, "BUS")
		for range entries {
			before, _, _ := member(node).Progress()
			c.check(nc.Publish("S0", []byte(payload)))
			c.until("the log has the message", func() bool { last, _, _ = member(node).Progress(); return last > before })
		}
		return last
	}

	deposed := leaderOf(0, 1, 2)
	c.stop[deposed]() // or it would step down
	c.set(closed, deposed, c.except(deposed)...)
	publish(deposed, "dropped")
	c.activate(deposed)
	last := publish(leaderOf(c.except(deposed)...), "kept")
	c.set(open, deposed, c.except(deposed)...)
	c.until("the deposed leader has applied the other log", func() bool {
		_, _, applied := member(deposed).Progress()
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
