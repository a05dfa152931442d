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
	a, b := servertest.Start(t, options[0]), servertest.Start(t, options[1])
	servertest.WaitUntil(t, "there is a meta leader", func() bool {
		leader, follower = a, b
		if b.JetStreamIsLeader() {
			leader, follower = b, a
		}
		return leader.JetStreamIsLeader() && follower.JetStreamIsCurrent()
	})
	return leader, follower
}

func TestCoalescerLeavesOtherGroupsAlone(t *testing.T) {
	t.Parallel()
	leader, follower := metaPair(t)
	now := time.Now()
	inAnHour := now.Add(time.Hour)
	for _, skipped := range []struct {
		who           string
		srv           *server.Server
		lastRound, at time.Time
	}{
		{who: "a leader that has written since the last round", srv: leader, lastRound: now.Add(-time.Hour), at: now},
		{who: "a follower", srv: follower, lastRound: now, at: now},
		{who: "a leader that has read no answer for an hour", srv: leader, lastRound: inAnHour, at: inAnHour},
	} {
		c := &HeartbeatBatcher{Server: skipped.srv, lastRoundAt: skipped.lastRound}
		if groups := c.SendHeartbeats(t.Context(), skipped.at); groups > 0 {
			t.Errorf("sent a heartbeat for %s", skipped.who)
		}
	}
}

func TestCoalescerBeatsForAnIdleLeader(t *testing.T) {
	t.Parallel()
	leader, _ := metaPair(t)
	c := &HeartbeatBatcher{Server: leader}
	servertest.WaitUntil(t, "an idle leader gets a heartbeat", func() bool {
		return c.SendHeartbeats(t.Context(), time.Now()) > 0
	})

	meta := RaftNode(leader, metaGroup)
	leader.Shutdown() // so that the test can read the group's fields without its lock
	leader.WaitForShutdown()
	if raftActive.of(raftOf(meta)).Before(c.lastRoundAt) {
		t.Error("the leader is not marked as active, and sends its own heartbeat too")
	}
}
