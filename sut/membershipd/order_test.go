package membershipd_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// connectUser connects to one node, and reconnects only to that node.
func (c *testCluster) connectUser(t *testing.T, node int, options ...nats.Option) *nats.Conn {
	t.Helper()
	key, err := c.user.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	nc, err := servertest.Dial("nats://"+c.configs[node].ClientListen, append(options, nats.Nkey(key, c.user.Sign),
		nats.IgnoreDiscoveredServers(), nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// noReplyAfter is when a publisher gives up on a publish that was on its way to a failed leader, and gets no reply.
const noReplyAfter = 3 * time.Second

// leaderOfLog returns the node that leads the stream LOG.
func (c *testCluster) leaderOfLog(t *testing.T, js jetstream.JetStream) (node int) {
	t.Helper()
	servertest.RetryUntil(t, "the stream has a leader", func(ctx context.Context) bool {
		stream, err := js.Stream(ctx, "LOG")
		node = slices.IndexFunc(c.configs, func(m membershipd.Config) bool {
			return err == nil && m.Name == stream.CachedInfo().Cluster.Leader
		})
		return node >= 0
	})
	return node
}

// publishThrough runs a fault while each node has a busy asynchronous publisher with nats.go's default retries, and
// checks the order of each publisher's acknowledged messages.
func (c *testCluster) publishThrough(t *testing.T, fault func()) {
	ctx, stop := context.WithCancel(t.Context())
	var publishers sync.WaitGroup
	defer publishers.Wait()
	defer stop()
	var acks [testShape]atomic.Int64
	for node := range testShape {
		// A publish on its way to a failed leader gets no answer, and would count as pending for ever.
		js := servertest.JetStream(t, c.connectUser(t, node), jetstream.WithPublishAsyncTimeout(noReplyAfter),
			jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) {
				acks[node].Add(1)
			}))
		publishers.Go(func() {
			var futures []jetstream.PubAckFuture
			for await.Sleep(ctx, time.Millisecond) {
				if future, err := js.PublishAsync("log", nil); err == nil {
					futures = append(futures, future)
				}
			}
			checkOrder(t, node, futures)
		})
	}
	progress := func() {
		for node := range acks {
			goal := acks[node].Load() + 500 // more than are sent before a retry is due
			servertest.WaitUntil(t, "publishes succeed", func() bool { return acks[node].Load() > goal })
		}
	}
	progress()
	fault()
	progress()
}

func checkOrder(t *testing.T, node int, futures []jetstream.PubAckFuture) {
	var highest uint64
	outcomes := map[string]int{}
	for _, future := range futures {
		select {
		case ack := <-future.Ok():
			if ack.Sequence < highest {
				outcomes["out of order"]++
			}
			highest = max(highest, ack.Sequence)
		case err := <-future.Err():
			outcomes[err.Error()]++
		}
	}
	t.Logf("of %d publishes at n%d: %v", len(futures), node+1, outcomes)
	if outcomes["out of order"] > 0 {
		t.Errorf("publishes at n%d have overtaken earlier ones", node+1)
	}
}

func TestPublishOrderSurvivesElections(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t)
	for i := range c.configs {
		c.configs[i].LameDuck = 0
	}
	c.startAll(t)
	c.converge(t, testShape, 0, 1, 2)
	nc := c.connectUser(t, 0)
	js := servertest.JetStream(t, nc)
	if _, err := (membershipd.PatientJetStream{JetStream: js}).CreateStream(servertest.Context(t),
		jetstream.StreamConfig{Name: "LOG", Subjects: []string{"log"}, Replicas: testShape}); err != nil {
		t.Fatal(err)
	}

	t.Run("step-down", func(t *testing.T) {
		c.publishThrough(t, func() {
			for range 5 {
				former := c.leaderOfLog(t, js)
				servertest.RetryUntil(t, "the leader steps down", func(ctx context.Context) bool {
					stream, err := js.Stream(ctx, "LOG")
					if err != nil {
						return false
					}
					leader, formerName := stream.CachedInfo().Cluster.Leader, c.configs[former].Name
					if leader == formerName { // any other request would depose its successor
						_, _ = nc.RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN.LOG", nil)
					}
					return leader != "" && leader != formerName
				})
			}
		})
	})
	t.Run("kill", func(t *testing.T) {
		c.publishThrough(t, func() {
			leader := c.leaderOfLog(t, js)
			c.nodes[leader].killAndWait()
			c.start(t, leader)
			c.converge(t, testShape, leader)
		})
	})
	t.Run("freeze", func(t *testing.T) {
		c.publishThrough(t, func() {
			leader := c.leaderOfLog(t, js)
			other := servertest.JetStream(t, c.connectUser(t, (leader+1)%testShape))
			c.nodes[leader].signal(syscall.SIGSTOP)
			defer c.nodes[leader].signal(syscall.SIGCONT)
			servertest.WaitUntil(t, "another node leads", func() bool { return c.leaderOfLog(t, other) != leader })
		})
	})
	t.Run("rolling restart", func(t *testing.T) {
		c.publishThrough(t, func() {
			for node := range testShape {
				c.nodes[node].stop(t)
				c.start(t, node)
				c.converge(t, testShape, 0, 1, 2)
			}
		})
	})
	t.Run("no echo", c.testOwnSubscriptionIsNoResponder)
	t.Run("no stream and no quorum", func(t *testing.T) {
		failsWithoutResponders := func(subject string) bool {
			js := servertest.JetStream(t, nc, jetstream.WithPublishAsyncTimeout(noReplyAfter))
			future, err := js.PublishAsync(subject, nil)
			if err != nil {
				t.Fatal(err)
			}
			select {
			case <-future.Ok():
			case err = <-future.Err():
			}
			return errors.Is(err, jetstream.ErrNoStreamResponse)
		}
		servertest.WaitUntil(t, "no stream responds", func() bool { return failsWithoutResponders("unknown") })
		c.nodes[1].killAndWait()
		c.nodes[2].killAndWait()
		servertest.WaitUntil(t, "no leader responds", func() bool { return failsWithoutResponders("log") })
	})
}

// testOwnSubscriptionIsNoResponder publishes to a subject whose only subscriber is the publisher itself, without echo.
func (c *testCluster) testOwnSubscriptionIsNoResponder(t *testing.T) {
	nc := c.connectUser(t, 0, nats.NoEcho())
	if _, err := nc.SubscribeSync("self"); err != nil {
		t.Fatal(err)
	}
	js := servertest.JetStream(t, nc, jetstream.WithPublishAsyncTimeout(servertest.WaitTimeout))
	future, err := js.PublishAsync("self", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := <-future.Err(); !errors.Is(err, jetstream.ErrNoStreamResponse) {
		t.Errorf("got %v, want %v", err, jetstream.ErrNoStreamResponse)
	}
}
