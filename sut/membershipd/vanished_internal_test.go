package membershipd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// busAt returns a client of the users' account at a running node.
func (c *inProcess) busAt(node int) PatientJetStream {
	return NewPatientJetStream(c.t, c.nodes[node].running.Load().Bus)
}

// unreplicatedStream creates a stream with one replica and some messages, and returns the node that has it.
func (c *inProcess) unreplicatedStream(config jetstream.StreamConfig, messages int) (node int) {
	c.t.Helper()
	config.Replicas = 1
	js := c.busAt(0)
	s, err := js.CreateStream(c.t.Context(), config)
	for i := 0; i < messages && err == nil; i++ {
		_, err = js.Publish(c.t.Context(), config.Name, []byte("data"))
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return slices.IndexFunc(c.confs, func(conf Config) bool { return conf.Name == s.CachedInfo().Cluster.Leader })
}

func (c *inProcess) busStreamDir(node int, name string) string {
	return filepath.Join(c.confs[node].DataDir, storeFolder, streams.AccountBus, "streams", name)
}

// lossesAfterStart starts a node, and returns the losses that it reports once it has searched for vanished streams.
func (c *inProcess) lossesAfterStart(node int) []string {
	c.t.Helper()
	c.start(node)
	c.awaitSearch(node)
	return c.nodes[node].status().Store.Lost
}

func (c *inProcess) awaitSearch(node int) {
	c.t.Helper()
	c.ready(0, 1, 2)
	untilTrue(c.t, "the node has searched for vanished streams", func() bool {
		return pathMissing(filepath.Join(c.confs[node].DataDir, "streams-at-start.json"))
	})
}

// awaitInventories waits until all nodes have recorded that a stream with one replica has messages, or that its named
// consumer has a state.
func (c *inProcess) awaitInventories(name, consumer string) {
	c.t.Helper()
	for node := range c.confs {
		c.awaitInventoryAt(node, name, consumer)
	}
}

func (c *inProcess) awaitInventoryAt(node int, name, consumer string) {
	c.t.Helper()
	js := seam.JetStreamOf(c.nodes[node].running.Load().server.NATS)
	untilTrue(c.t, c.confs[node].Name+" has "+name+" in an inventory", func() bool {
		inventories, _ := os.ReadFile(filepath.Join(c.confs[node].DataDir, "unreplicated.json"))
		return slices.ContainsFunc(js.Assets(), func(a seam.Asset) bool {
			return a.Stream == name && a.ConsumerName == consumer && strings.Contains(string(inventories), a.Group)
		})
	})
}

// TestVanishedStreamIsReported gives each node an empty disk in turn. Only the stream that had messages on a disk, and
// still exists, is lost.
func TestVanishedStreamIsReported(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	c.unreplicatedStream(jetstream.StreamConfig{Name: "UNUSED"}, 0)
	c.unreplicatedStream(jetstream.StreamConfig{Name: "MEMORY", Storage: jetstream.MemoryStorage}, 3)
	deletedAt := c.unreplicatedStream(jetstream.StreamConfig{Name: "DELETED"}, 3)
	ordersAt := c.unreplicatedStream(jetstream.StreamConfig{Name: "ORDERS"}, 3)
	c.awaitInventories("DELETED", "")
	wantLoss := func(when string, lost []string, want bool) {
		t.Helper()
		onlyOrders := len(lost) == 1 && strings.Contains(lost[0], "BUS/ORDERS: its only replica")
		if want && !onlyOrders || !want && len(lost) > 0 {
			t.Fatalf("%s, the node reports the losses %q", when, lost)
		}
	}
	remove := func(path string) {
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
	c.awaitInventories("ORDERS", "")
	for i := range c.nodes {
		node := (ordersAt + i) % len(c.nodes)
		c.stop(node)
		remove(c.confs[node].DataDir)
		if node == deletedAt {
			js := c.busAt((node + 1) % len(c.nodes))
			servertest.RetryUntil(t, "the stream is deleted", func(ctx context.Context) bool {
				return errors.Is(js.DeleteStream(ctx, "DELETED"), jetstream.ErrStreamNotFound)
			})
		}
		wantLoss("on an empty disk", c.lossesAfterStart(node), node == ordersAt)
	}

	if _, err := c.busAt(0).Publish(t.Context(), "ORDERS", nil); err != nil {
		t.Fatal(err)
	}
	c.awaitInventories("ORDERS", "")
	c.stop(ordersAt)
	wantLoss("after another restart", c.lossesAfterStart(ordersAt), true)
	c.stop(ordersAt)
	remove(filepath.Join(c.confs[ordersAt].DataDir, "damaged"))
	wantLoss("after the report was removed", c.lossesAfterStart(ordersAt), false)
	c.stop(ordersAt)
	remove(c.busStreamDir(ordersAt, "ORDERS"))
	wantLoss("without the stream's directory", c.lossesAfterStart(ordersAt), true)
}

// TestStreamThatVanishesDuringAScaleUp empties the disk of the node that had a stream's only replica: once after the
// scale-up, and once as it begins. The other nodes rarely have the large stream by then, but the report must be right
// either way.
func TestStreamThatVanishesDuringAScaleUp(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	for _, tc := range []struct {
		name     string
		messages uint64
		finishes bool
	}{{"SMALL", 1, true}, {"LARGE", 100, false}} {
		node := c.unreplicatedStream(jetstream.StreamConfig{Name: tc.name}, 0)
		witness := (node + 1) % len(c.nodes)
		js := c.busAt(witness)
		for range tc.messages {
			if _, err := js.Publish(t.Context(), tc.name, make([]byte, 500_000)); err != nil {
				t.Fatal(err)
			}
		}
		c.awaitInventories(tc.name, "")
		if _, err := js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: tc.name, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
		untilTrue(t, "the scale-up has finished, if it is meant to", func() bool {
			return !tc.finishes || c.hasVotingCopies(tc.name, tc.messages)
		})
		c.stop(node)
		if err := os.RemoveAll(c.confs[node].DataDir); err != nil {
			t.Fatal(err)
		}
		lost := c.lossesAfterStart(node)
		s, err := js.Stream(t.Context(), tc.name)
		if err != nil {
			t.Fatal(err)
		}
		left := s.CachedInfo().State.Msgs
		if left < tc.messages && len(lost) != 1 || tc.finishes && len(lost) > 0 {
			t.Errorf("%s has %d of %d messages, and the node reports the losses %q", tc.name, left, tc.messages, lost)
		}
	}
}

// TestASuspectHidesNoOtherLoss takes the files of a scaled-up stream from one node while its other replica is down,
// so that the node cannot know whether the stream has survived. The node must still watch over a newer stream.
func TestASuspectHidesNoOtherLoss(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	node := c.unreplicatedStream(jetstream.StreamConfig{Name: "SCALED"}, 3)
	c.awaitInventories("SCALED", "")
	if _, err := c.busAt(node).UpdateStream(t.Context(), jetstream.StreamConfig{Name: "SCALED", Replicas: 2}); err != nil {
		t.Fatal(err)
	}
	var peer int
	untilTrue(t, "the scale-up has finished", func() bool {
		peer = slices.IndexFunc(c.nodes[:], func(n *testNode) bool {
			return n != c.nodes[node] && n.hasVotingCopy("SCALED", 2, 3)
		})
		return peer >= 0
	})
	witness := 0 + 1 + 2 - node - peer
	restartWithout := func(dirs ...string) {
		c.stop(node)
		for _, dir := range dirs {
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		}
		c.start(node)
	}
	c.stop(peer)
	logs, _ := filepath.Glob(filepath.Join(c.confs[node].DataDir, storeFolder, streams.AccountSystem, "_js_", "S-R2F-*"))
	restartWithout(append(logs, c.busStreamDir(node, "SCALED"))...)

	js, newer := c.busAt(witness), ""
	for i := 0; newer == ""; i++ {
		name := fmt.Sprint("NEWER", i)
		s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Replicas: 1})
		if err == nil {
			_, err = js.Publish(t.Context(), name, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		if s.CachedInfo().Cluster.Leader == c.confs[node].Name {
			newer = name
		}
	}
	c.awaitInventoryAt(witness, newer, "")
	restartWithout()
	untilTrue(t, "the node has restarted the newer stream", func() bool {
		_, err := js.Publish(t.Context(), newer, nil)
		return err == nil
	})
	if lost := c.nodes[node].status().Store.Lost; len(lost) > 0 {
		t.Fatalf("after a restart, the node reports the losses %q", lost)
	}
	restartWithout(c.busStreamDir(node, newer))
	untilTrue(t, "the node reports a loss", func() bool { return len(c.nodes[node].status().Store.Lost) > 0 })
	if pathMissing(filepath.Join(c.confs[node].DataDir, "streams-at-start.json")) {
		t.Fatal("the node has judged SCALED without its peer")
	}

	c.start(peer)
	c.awaitSearch(node)
	if lost := c.nodes[node].status().Store.Lost; len(lost) != 1 || !strings.Contains(lost[0], newer) {
		t.Errorf("the node reports the losses %q, want only %s", lost, newer)
	}
}

// hasVotingCopies reports whether every node has a replica of the stream with a vote and this number of messages.
func (c *inProcess) hasVotingCopies(name string, messages uint64) bool {
	return !slices.ContainsFunc(c.nodes[:], func(n *testNode) bool {
		return !n.hasVotingCopy(name, len(c.nodes), messages)
	})
}

// hasVotingCopy reports whether the node has a replica with this number of messages, in a group with this many voters.
func (n *testNode) hasVotingCopy(name string, voters int, messages uint64) bool {
	m, ok := seam.FindStream(n.running.Load().server.NATS, streams.AccountBus, name)
	return ok && m.Group() != nil && len(m.Group().VotingPeerNames()) >= voters && m.Store().State().Msgs >= messages
}

// TestVanishedConsumerIsReported gives each node an empty disk in turn. Only a durable consumer with one replica, whose
// state was in a file, loses its position.
func TestVanishedConsumerIsReported(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	const stream = "LOG"
	c := newInProcess(t, nil)
	c.startAll()
	js := c.busAt(0)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), stream, nil); err != nil {
		t.Fatal(err)
	}
	var aloneAt int
	for _, config := range []jetstream.ConsumerConfig{
		{Durable: "replicated"},
		{Durable: "memory", Replicas: 1, MemoryStorage: true},
		{Name: "ephemeral", Replicas: 1, InactiveThreshold: time.Hour},
		{Durable: "alone", Replicas: 1},
	} {
		consumer, err := js.CreateConsumer(t.Context(), stream, config)
		if err == nil {
			err = NextMessage(t, consumer).DoubleAck(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		aloneAt = slices.IndexFunc(c.confs, func(n Config) bool { return n.Name == consumer.CachedInfo().Cluster.Leader })
	}
	c.awaitInventories(stream, "alone")
	c.stop(aloneAt)
	if lost := c.lossesAfterStart(aloneAt); len(lost) > 0 {
		t.Fatalf("after a restart, the node reports the losses %q", lost)
	}
	for i := range c.nodes {
		node := (aloneAt + i) % len(c.nodes)
		c.stop(node)
		if err := os.RemoveAll(c.confs[node].DataDir); err != nil {
			t.Fatal(err)
		}
		lost := c.lossesAfterStart(node)
		onlyAlone := len(lost) == 1 && strings.Contains(lost[0], "by their deliver policy: alone;")
		if node == aloneAt && !onlyAlone || node != aloneAt && len(lost) > 0 {
			t.Fatalf("on an empty disk, %s reports the losses %q", c.confs[node].Name, lost)
		}
	}
}
