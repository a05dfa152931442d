package failover_test

import (
	"maps"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// useDefault gives nodes the default setting.
func (c *cluster) useDefault(nodes ...int) {
	for _, node := range nodes {
		c.stop[node]()
		c.activate(node, failover.DefaultLostTimeout)
	}
}

func TestShortPauseMovesNoLeader(t *testing.T) {
	const publishes, apart = 15, 100 * time.Millisecond
	c := newCluster(t, 3)
	c.useDefault(0, 1, 2)
	c.populate()
	leader := c.leaderOf("S0", 0, 1, 2)
	js, before := servertest.JetStream(t, c.connect(c.except(leader)[0], "BUS")), c.led(0, 1, 2)
	first, err := js.Publish(t.Context(), "S0", nil)
	c.check(err)

	c.set(stalled, leader, c.except(leader)...)
	time.AfterFunc(publishes*apart, func() { c.set(open, leader, c.except(leader)...) })
	var acks [publishes]jetstream.PubAckFuture
	for i := range acks {
		acks[i], err = js.PublishAsync("S0", nil, jetstream.WithRetryAttempts(0))
		c.check(err)
		await.Sleep(t.Context(), apart)
	}

	c.until("each publish has an answer", func() bool { return js.PublishAsyncPending() == 0 })
	want := first.Sequence
	for i, ack := range acks {
		want++
		select {
		case stored := <-ack.Ok():
			if stored.Sequence != want {
				t.Errorf("publish %d has the sequence %d, want %d", i, stored.Sequence, want)
			}
		case err := <-ack.Err():
			t.Errorf("publish %d: %v", i, err)
		}
	}
	if after := c.led(0, 1, 2); !maps.Equal(before, after) {
		t.Errorf("the terms were %v, and are %v", before, after)
	}
}

func TestMixedSettingsElect(t *testing.T) {
	t.Parallel()
	t.Run("the survivors differ", func(t *testing.T) {
		c := newCluster(t, 3)
		leader := c.populate()
		survivors := c.except(leader)
		c.useDefault(survivors[0])
		c.set(stalled, leader, survivors...)
		c.untilLedBy(survivors...)
	})
	t.Run("the leader gives up first", func(t *testing.T) {
		c := newCluster(t, 3)
		c.useDefault(0, 1, 2)
		leader := c.populate()
		c.stop[leader]()
		c.activate(leader, failover.MinLostTimeout)
		c.set(stalled, leader, c.except(leader)...)
		c.until("it steps down", func() bool { return len(c.led(leader)) == 0 })
		c.set(open, leader, c.except(leader)...)
		c.untilLedBy(0, 1, 2)
	})
}
