package failover_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestDeposedLeaderEndsItsPulls(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	leaderAmong := func(nodes ...int) int {
		var i int
		c.until("the consumer has a leader", func() bool {
			i = slices.IndexFunc(nodes, func(n int) bool { return c.servers[n].JetStreamIsConsumerLeader("BUS", "S0", "C") })
			return i >= 0
		})
		return nodes[i]
	}
	deposed := leaderAmong(0, 1, 2)
	c.stop[deposed]() // or it would step down
	nc := c.connect(deposed, "BUS")
	answers, err := nc.SubscribeSync("reply")
	c.check(err)
	c.set(stalled, deposed, c.except(deposed)...) // it does not hear of its successor, and sends it no pull
	leaderAmong(c.except(deposed)...)
	c.check(nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S0.C", "reply", nil))
	c.check(servertest.Flush(nc))
	c.set(open, deposed, c.except(deposed)...)
	m, err := answers.NextMsg(servertest.WaitTimeout)
	c.check(err)
	if got := m.Header.Get("Description"); got != "Leadership Change" {
		t.Errorf("the pull ends with %q", got)
	}
}
