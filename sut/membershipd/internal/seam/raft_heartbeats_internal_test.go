package seam

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// metaPair starts two servers, and returns them once one leads the other.
func metaPair(t *testing.T) (leader, follower *server.Server) {
	t.Helper()
	options := servertest.Cluster(t, 2, "")
	leader, follower = servertest.Start(t, options[0]), servertest.Start(t, options[1])
	servertest.Until(t, "there is a meta leader", func() bool {
		leader, follower = follower, leader
		return leader.JetStreamIsLeader() && follower.JetStreamIsCurrent()
	})
	return leader, follower
}

func TestCoalescer(t *testing.T) {
	t.Parallel()
	leader, follower := metaPair(t)
	beats := func(c *Coalescer, now time.Time) bool {
		groups := c.Beat(t.Context(), now)
		return groups > 0
	}
	c := &Coalescer{Server: leader}
	if beats(c, time.Now()) {
		t.Error("sent a heartbeat for a leader that has written since the last round")
	}
	servertest.Until(t, "an idle leader gets a heartbeat", func() bool { return beats(c, time.Now()) })
	meta, marked := RaftNode(leader, metaGroup), c.last
	if beats(&Coalescer{Server: follower, last: time.Now()}, time.Now()) {
		t.Error("sent a heartbeat for a follower")
	}
	if beats(c, time.Now().Add(time.Hour)) {
		t.Error("sent a heartbeat for a leader that has read no answer for an hour")
	}
	leader.Shutdown()
	leader.WaitForShutdown()
	if raftActive.of(raftOf(meta)).Before(marked) {
		t.Error("the leader is not marked as active, and sends its own heartbeat too")
	}
}
