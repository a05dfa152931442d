package failover_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const (
	streams = 3
	groups  = 1 + 2*streams // the meta group, and a consumer for each stream
)

// populate creates the groups, and returns the meta leader.
func (c *cluster) populate() (leader int) {
	js := servertest.JetStream(c.t, c.connect(0, "BUS"))
	c.until("the meta group has all nodes", func() bool {
		return slices.ContainsFunc(c.servers, func(s *server.Server) bool {
			return len(s.JetStreamClusterPeers()) == len(c.servers)
		})
	})
	for i := range streams {
		servertest.RetryUntil(c.t, "a stream and its consumer exist", func(ctx context.Context) bool {
			s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fmt.Sprint("S", i), Replicas: min(len(c.servers), 5)})
			if err == nil {
				_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "C"})
			}
			return err == nil
		})
	}
	c.until("every member has applied a log", func() bool {
		members := 0
		for node := range c.servers {
			for _, g := range c.groups(node) {
				if index, _, applied := g.Progress(); index > 0 && applied == index && !g.Leaderless() {
					members++
				}
			}
		}
		leader = slices.IndexFunc(c.servers, (*server.Server).JetStreamIsLeader)
		return leader >= 0 && members == len(c.servers)+(groups-1)*min(len(c.servers), 5)
	})
	return leader
}

// led returns the terms of the groups that these nodes lead.
func (c *cluster) led(nodes ...int) map[string]uint64 {
	terms := map[string]uint64{}
	for _, node := range nodes {
		for _, g := range c.groups(node) {
			if g.Leader() {
				terms[g.Group()] = g.Term()
			}
		}
	}
	return terms
}

func (c *cluster) untilLedBy(nodes ...int) {
	c.t.Helper()
	c.until(fmt.Sprint(nodes, " lead all groups"), func() bool { return len(c.led(nodes...)) == groups })
}

func TestSurvivorsElect(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		size, lost int
		fault      linkState
	}{"one of three, closed": {3, 1, closed}, "two of five, silent": {5, 2, stalled}, "two of nine": {9, 2, closed}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, tc.size)
			leader := c.populate()
			lost := append(c.except(leader)[:tc.lost-1], leader)
			for _, node := range lost {
				c.set(tc.fault, node, c.except(lost...)...)
			}
			c.untilLedBy(c.except(lost...)...)
			c.until("the lost leaders step down", func() bool { return len(c.led(lost...)) == 0 })
		})
	}
}

func TestPassiveSurvivorCounts(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.populate()
	survivors := c.except(leader)
	c.stop[survivors[0]]()
	c.set(closed, leader, survivors...)
	c.untilLedBy(survivors...)
}

func TestReturningQuorumElects(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	c.set(stalled, 0, 1, 2)
	c.set(stalled, 1, 2)
	c.until("no node leads", func() bool { return len(c.led(0, 1, 2)) == 0 })
	c.set(open, 1, 2)
	c.untilLedBy(1, 2)
}

func TestCutLinkDeposesNoLeader(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.populate()
	follower, before := c.except(leader)[0], c.led(0, 1, 2)
	c.stop[c.except(leader, follower)[0]]() // so it takes no handover
	raft, meta := seam.RaftOf(c.servers[follower]), seam.MetaNode(c.servers[follower])
	silent := func() bool { return raft.AwaitStatus(meta).LeaderSilent() || meta.Leaderless() }
	c.set(closed, leader, follower)
	c.until("the follower has long missed its leader", silent)
	c.set(open, leader, follower)
	c.until("it follows again", func() bool { return !silent() })
	if after := c.led(0, 1, 2); !maps.Equal(before, after) {
		t.Errorf("the terms were %v, and are %v", before, after)
	}
}

func TestLeadersLeaveABrokenLink(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		size  int
		fault linkState
	}{"three, silent": {3, stalled}, "five, closed": {5, closed}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, tc.size)
			leader := c.populate()
			follower := c.except(leader)[0]
			c.set(tc.fault, leader, follower)
			c.untilLedBy(c.except(leader, follower)...)
		})
	}
}

func TestPausedFollowerForgetsALeaderThatHasLeft(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	leader := c.leaderOf("S0", 0, 1, 2)
	follower := c.member("S0", c.except(leader)[0])
	c.check(follower.PauseApply()) // as while it copies the messages of a snapshot
	c.member("S0", leader).Stop()
	c.until("the follower admits that it has no leader", follower.Leaderless)
}

func TestLoneNodeReportsItsLostQuorum(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	lost, err := c.connect(0, "BUS").SubscribeSync(server.JSAdvisoryStreamQuorumLostPre + ".*")
	c.check(err)
	c.set(closed, 0, 1, 2)
	reported := map[string]bool{}
	for len(reported) < streams {
		m, err := lost.NextMsg(servertest.WaitTimeout)
		c.check(err)
		reported[m.Subject] = true
	}
}

//workaround:test route-backlog
func TestBacklogClosesNoRoute(t *testing.T) {
	t.Parallel()
	t.Run("fast failover", func(t *testing.T) { sendBacklog(t, func(*cluster, int) {}) })
	t.Run("passive", func(t *testing.T) {
		sendBacklog(t, func(c *cluster, node int) {
			c.stop[node]()
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() {
				if err := failover.Run(t.Context(), failover.Config{Server: c.servers[node], Passive: true}); err != nil {
					t.Error(err)
				}
			})
		})
	})
}

func sendBacklog(t *testing.T, prepare func(c *cluster, node int)) {
	const messages, size = 60, 32 << 10 // six seconds on a slow link; nats-server waits three for a pong
	c := newCluster(t, 2, func(o *server.Options) { o.Cluster.PingInterval, o.Cluster.MaxPingsOut = time.Second, 2 })
	sub, err := c.connect(1, "BUS").SubscribeSync("burst")
	c.check(err)
	c.populate()
	for node := range c.servers {
		prepare(c, node)
	}
	c.set(slow, 0, 1)
	nc := c.connect(0, "BUS")
	for range messages {
		c.check(nc.Publish("burst", make([]byte, size)))
	}
	for i := range messages {
		if _, err := sub.NextMsg(servertest.WaitTimeout); err != nil {
			t.Fatalf("%d of %d messages came: %v", i, messages, err)
		}
	}
}
