//go:build long

package membershipd

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestDisputedClockExpiresNothing: of two nodes whose clocks disagree, the one that is ahead keeps its messages, also
// in streams that are newer than the disagreement. It expires them once the clocks agree.
func TestDisputedClockExpiresNothing(t *testing.T) {
	t.Parallel()
	const behind, down, ahead = 0, 1, 2
	const byAge, byTTL = "AGED", "TTL"
	c := newInProcess(t, nil)
	c.startAll()
	js := c.busAt(behind)
	create := func(config jetstream.StreamConfig) {
		config.Subjects = []string{config.Name}
		if _, err := js.CreateStream(t.Context(), config); err != nil {
			t.Fatal(err)
		}
	}
	publishWithTTL := func(ttl time.Duration) {
		if _, err := insist(t.Context(), func(ctx context.Context) (*jetstream.PubAck, error) {
			return js.JetStream.Publish(ctx, byTTL, nil, jetstream.WithMsgTTL(ttl), jetstream.WithMsgID(ttl.String()))
		}); err != nil {
			t.Fatal(err)
		}
	}
	create(jetstream.StreamConfig{Name: byAge, Replicas: 3, MaxAge: 3 * time.Second})
	c.stop(down)
	c.clock[ahead].Store(int64(time.Hour))
	untilTrue(t, "the clocks disagree", func() bool { return c.ahead(ahead, behind, time.Hour) })
	create(jetstream.StreamConfig{Name: byTTL, Replicas: 2, AllowMsgTTL: true})

	if _, err := js.Publish(t.Context(), byAge, nil); err != nil {
		t.Fatal(err)
	}
	publishWithTTL(3 * time.Second)
	kept := func(node int) uint64 {
		var messages uint64
		for _, name := range []string{byAge, byTTL} {
			if replica, ok := c.machine(node, name); ok {
				messages += replica.Store().State().Msgs
			}
		}
		return messages
	}
	// Both servers really share one clock, so the other node shows when messages are overdue.
	awaitOverdue := func(lastSeq uint64) {
		untilTrue(t, "the node that is behind expires its messages", func() bool {
			replica, ok := c.machine(behind, byTTL)
			return ok && replica.Store().State().LastSeq == lastSeq && kept(behind) == 0
		})
	}
	awaitOverdue(1)
	publishWithTTL(2 * time.Second) // gives the other node's timers time to fire
	awaitOverdue(2)
	if got := kept(ahead); got != 3 {
		t.Fatalf("the node that is ahead has kept %d messages, want 3", got)
	}

	c.clock[ahead].Store(0)
	untilTrue(t, "the node stops to resync", c.left[ahead].Load)
	c.stop(ahead)
	c.start(ahead)
	c.ready(behind, ahead)
	untilTrue(t, "the messages expire", func() bool { return kept(ahead) == 0 })
}
