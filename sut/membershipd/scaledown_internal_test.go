package membershipd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// TestScaleDownKeepsAnIntactReplica damages the stream leader's replica, and scales the stream down before any
// background check has noticed the damage.
func TestScaleDownKeepsAnIntactReplica(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, func(c *Config) {
		c.EndOnDamage = true
		c.ScrubRate = 0 // or a background read could find the damage first
	})
	c.rotten.Store(true)
	c.startAll()
	const messages = 300 // more than one block
	leaderOf := func(name string) (leader int, replica seam.Machine) {
		untilTrue(t, name+" has a leader", func() bool {
			leader = slices.IndexFunc(c.nodes[:], func(n *testNode) bool {
				return n.running.Load().server.NATS.JetStreamIsStreamLeader(streams.AccountControl, name)
			})
			return leader >= 0
		})
		replica, _ = seam.FindStream(c.nodes[leader].running.Load().server.NATS, streams.AccountControl, name)
		return leader, replica
	}
	scaleDown := func(ctx context.Context, name string, via int) error {
		js := servertest.JetStream(t, c.nodes[via].running.Load().Control)
		_, err := js.UpdateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, Replicas: 1})
		return err
	}
	wantAllOnOneNode := func(name string, want uint64) {
		t.Helper()
		servertest.RetryUntil(t, name+" is scaled down", func(ctx context.Context) bool {
			return scaleDown(ctx, name, 0) == nil
		})
		var held []uint64
		untilTrue(t, name+" has one replica", func() bool {
			held = slices.DeleteFunc([]uint64{c.holds(0, name), c.holds(1, name), c.holds(2, name)},
				func(n uint64) bool { return n == 0 })
			return len(held) == 1
		})
		if held[0] != want {
			t.Errorf("%s has %d of %d messages", name, held[0], want)
		}
	}

	c.fillStreamWith("FLIPPED", messages)
	leader, _ := leaderOf("FLIPPED")
	flipInFirstBlock(t, c.confs[leader].DataDir, streams.AccountControl, "FLIPPED")
	servertest.RetryUntil(t, "the scale-down is refused because of the damage", func(ctx context.Context) bool {
		err := scaleDown(ctx, "FLIPPED", (leader+1)%len(c.nodes))
		if err == nil {
			// On a slow machine the refusal can arrive too late for its request. The damaged node then stops, and the
			// scale-down is rightly accepted under another leader.
			n := c.nodes[leader].running.Load()
			stillLeads := n != nil && n.server.NATS.JetStreamIsStreamLeader(streams.AccountControl, "FLIPPED")
			if stillLeads || !c.logs.matches(`a scale-down is refused.*FLIPPED`) {
				t.Fatal("the scale-down to a damaged replica is accepted")
			}
			return true
		}
		refusal, ok := errors.AsType[*jetstream.APIError](err)
		return ok && refusal.ErrorCode == 10008 && strings.Contains(refusal.Description, "is damaged")
	})
	untilTrue(t, "the node stops to repair its store", c.left[leader].Load)
	c.stop(leader)
	c.start(leader)
	c.ready(0, 1, 2)
	wantAllOnOneNode("FLIPPED", messages)

	// This replica's files verify, but it lacks a message.
	c.fillStreamWith("GAP", 10)
	_, replica := leaderOf("GAP")
	if _, err := replica.Store().RemoveMsg(5); err != nil {
		t.Fatal(err)
	}
	wantAllOnOneNode("GAP", 10)
}
