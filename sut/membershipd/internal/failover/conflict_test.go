package failover_test

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

//workaround:test slow-catch-up
func TestDeposedLeaderDropsItsTail(t *testing.T) {
	const entries = 150 // nats-server needs minutes for them
	c := newCluster(t, 3)
	c.populate()
	deposed := c.leaderOf("S0", 0, 1, 2)
	c.stop[deposed]() // or it would step down
	c.set(closed, deposed, c.except(deposed)...)
	c.propose(deposed, entries, "dropped")
	c.activate(deposed, failover.MinLostTimeout)
	last := c.propose(c.leaderOf("S0", c.except(deposed)...), entries, "kept")
	c.set(open, deposed, c.except(deposed)...)
	c.until("the deposed leader has applied the other log", func() bool {
		_, _, applied := c.member("S0", deposed).Progress()
		return applied >= last
	})

	replica, _ := seam.FindStream(c.servers[deposed], "BUS", "S0")
	for seq := uint64(1); seq <= entries; seq++ {
		m, err := seam.Read(replica.Store().LoadMsg(seq, nil))
		c.check(err)
		if string(m.Body) != "kept" {
			t.Fatalf("message %d is %q", seq, m.Body)
		}
	}
}

func TestAMemberAppliesWhatAnotherKnowsToBeCommitted(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	node := c.leaderOf("S0", 0, 1, 2)
	c.stop[node]()
	c.set(closed, node, c.except(node)...)
	member := c.member("S0", node)
	term, last := member.Term(), c.propose(node, 3, "")
	raft := seam.RaftOf(c.servers[node])
	c.until("it steps down", func() bool { s, ok := raft.Status(member); return ok && raft.StepDown(member, s) })
	for _, tc := range []struct {
		known seam.Position
		want  uint64
	}{
		{seam.Position{Term: term + 1, Index: last + 9}, last - 3}, // that leader may have replaced them
		{seam.Position{Term: term, Index: last - 1}, last - 1},
		{seam.Position{Term: term, Index: last + 9}, last},
	} {
		raft.CommitUpTo(member, tc.known)
		if _, commit, _ := member.Progress(); commit != tc.want {
			t.Fatalf("after %+v it has committed %d, want %d", tc.known, commit, tc.want)
		}
	}
	replica, _ := seam.FindStream(c.servers[node], "BUS", "S0")
	c.until("the store has the messages", func() bool { return replica.Store().State().Msgs == 3 })
}

// propose has the leader of S0 append one entry for each message, and returns the last index.
func (c *cluster) propose(node, messages int, payload string) (last uint64) {
	nc, member := c.connect(node, "BUS"), c.member("S0", node)
	for range messages {
		before, _, _ := member.Progress()
		c.check(nc.Publish("S0", []byte(payload)))
		c.until("the log has the message", func() bool { last, _, _ = member.Progress(); return last > before })
	}
	return last
}
