//go:build long

package membershipd

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// TestHealthCoversUsersStreams fills a memory limit, and rebuilds a node that has a replica of one
// stream and the only copy of another.
func TestHealthCoversUsersStreams(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	const messages, size = 100, 500 << 10
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := newInProcess(t, func(c *Config) { c.MaxMemory = 6 * size })
	c.startAll()
	ctx := servertest.Context(t)
	js := servertest.JetStream(t, c.nodes[0].running.Load().Bus)
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "BIG", Replicas: 3}))
	must(js.CreateConsumer(ctx, "BIG", jetstream.ConsumerConfig{Durable: "billing"}))
	single, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ONE", Replicas: 1, Storage: jetstream.MemoryStorage})
	must(single, err)
	name := single.CachedInfo().Cluster.Leader
	home := slices.IndexFunc(c.confs, func(c Config) bool { return c.Name == name })
	if d := c.nodes[home].reporter.freshStatus().Data; d.Examined && d.Unreplicated.Count != 1 {
		t.Errorf("the status lacks the stream that was just created: %+v", d)
	}
	for range messages {
		must(js.Publish(ctx, "BIG", make([]byte, size)))
	}
	for range 5 {
		must(js.Publish(ctx, "ONE", make([]byte, size)))
	}

	other := (home + 1) % 3
	untilTrue(t, "the node of ONE names it, warns of its memory, and is ready", func() bool {
		s := c.nodes[home].status()
		return s.Ready && slices.Equal(s.Data.OnlyHere, []string{"stream BUS/ONE"}) && s.Data.Consumers == 1 &&
			slices.ContainsFunc(s.Limits, func(l health.Limit) bool {
				return l.Name == health.LimitMemory && l.State == health.LimitFilling
			})
	})

	c.stop(home)
	untilTrue(t, "another node names ONE, and is ready", func() bool {
		s := c.nodes[other].status()
		return s.Ready && s.Data.OnlyHere == nil &&
			strings.Join(s.Data.NoQuorum.First, "") == "stream BUS/ONE: its only node "+name+" is down"
	})

	must(nil, os.RemoveAll(c.confs[home].DataDir))
	c.start(home)
	untilTrue(t, "the rebuilt node is ready", func() bool { return c.nodes[home].evaluator.View().Ready })
	srv := c.nodes[home].running.Load().server.NATS
	bus, err := srv.JszAccount(&server.JSzOptions{Account: streams.AccountBus, Streams: true})
	must(bus, err)
	if !slices.ContainsFunc(bus.Streams, func(s server.StreamDetail) bool {
		return s.Name == "BIG" && s.State.Msgs == messages && s.State.Consumers == 1
	}) {
		t.Errorf("the node is ready without its copy: %+v", bus.Streams)
	}
}
