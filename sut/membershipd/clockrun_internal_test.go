//go:build long

package membershipd

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// ahead tells whether node i says that its clock is ahead of node j's by so much, within what an
// answer may take.
func (c *inProcess) ahead(i, j int, by time.Duration) bool {
	for _, p := range c.nodes[i].status().Peers {
		if p.Name == c.confs[j].Name && p.ClockAheadSeconds != nil {
			return (time.Duration(*p.ClockAheadSeconds*float64(time.Second)) - by).Abs() < 10*time.Second
		}
	}
	return false
}

func (c *inProcess) sameClocks() bool {
	return c.ahead(0, 1, 0) && c.ahead(0, 2, 0) && c.ahead(1, 0, 0) && c.ahead(1, 2, 0) && c.ahead(2, 0, 0) &&
		c.ahead(2, 1, 0)
}

// TestClockGoesWrong holds that a node stops when its clock jumps and the other nodes disagree. It
// starts again once its clock is right. Then it compares only streams whose messages can expire.
func TestClockGoesWrong(t *testing.T) {
	t.Parallel()
	const aged, ageless, short, deleted = "AGED", "AGELESS", "SHORT", "DELETED"
	c := newInProcess(t, nil)
	c.startAll()
	untilTrue(t, "all clocks are the same to all", c.sameClocks)
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	for name, s := range map[string]jetstream.StreamConfig{
		aged: {MaxAge: time.Hour}, short: {AllowMsgTTL: true}, ageless: {}, deleted: {MaxAge: time.Hour},
	} {
		s.Name, s.Subjects, s.Replicas = name, []string{name}, 3
		if _, err := js.CreateStream(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(t.Context(), name, []byte("one")); err != nil {
			t.Fatal(err)
		}
		untilTrue(t, "all have a copy", func() bool {
			return c.holds(0, name) == 1 && c.holds(1, name) == 1 && c.holds(2, name) == 1
		})
	}

	c.clock[2].Store(int64(time.Hour))
	untilTrue(t, "the node stops", c.left[2].Load)
	c.stop(2)
	c.start(2)
	untilTrue(t, "the node waits for its clock", func() bool {
		return strings.Contains(c.reasons(2), "1h0m0s ahead of that of n1")
	})
	if c.nodes[2].running.Load() != nil {
		t.Error("its server runs")
	}
	if err := js.DeleteStream(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	c.clock[2].Store(0)
	c.ready(2)
	untilTrue(t, "the node has all messages again", func() bool {
		return c.holds(2, aged) == 1 && c.holds(2, short) == 1 && c.holds(2, ageless) == 1
	})
	resynced := strings.Join(c.nodes[2].status().Store.Repaired, "; ")
	for name, want := range map[string]bool{aged: true, short: true, "KV_UNIBUS_nodes": true, ageless: false,
		"KV_UNIBUS_users": false} {
		if strings.Contains(resynced, "/"+name+":") != want {
			t.Errorf("%s was compared: %t; the status lists %s", name, !want, resynced)
		}
	}
	if old, err := filepath.Glob(filepath.Join(c.confs[2].DataDir, "damaged", "*")); err != nil || len(old) > 0 {
		t.Errorf("files were kept although no message was lost: %v, %v", old, err)
	}
	if left, err := c.nodes[2].store.clocks.WasWrong(); left || err != nil {
		t.Errorf("the note is still there: %v, %v", left, err)
	}
}

// TestClockWithoutMajority holds that two nodes whose clocks differ go on and report it. The one that
// was ahead restarts once its clock is right. A node that ignores its clock goes on.
func TestClockWithoutMajority(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	c.stop(1)
	c.clock[2].Store(int64(time.Hour))
	untilTrue(t, "the jump is seen from both sides", func() bool {
		return c.ahead(2, 0, time.Hour) && c.ahead(0, 2, -time.Hour)
	})
	<-time.After(2 * time.Second) // an outvoted node would have stopped by then
	if c.left[0].Load() || c.left[2].Load() {
		t.Error("one of two nodes stopped, although neither can know who is right")
	}
	c.clock[2].Store(0)
	untilTrue(t, "the node stops, to get back what it deleted", c.left[2].Load)
	c.stop(2)
	c.start(2)
	untilTrue(t, "the clock is right again", func() bool { return c.ahead(2, 0, 0) && c.ahead(0, 2, 0) })

	c.confs[1].OnClock = clock.Ignore
	c.start(1)
	c.ready(0, 1, 2)
	c.clock[1].Store(-int64(time.Hour))
	untilTrue(t, "the others see that it is behind", func() bool {
		return c.ahead(0, 1, time.Hour) && c.ahead(2, 1, time.Hour) && c.ahead(1, 0, -time.Hour)
	})
	<-time.After(2 * time.Second) // any other node would have stopped by then
	if c.left[1].Load() {
		t.Error("a node stopped although it ignores its clock")
	}
}

// TestRefetchKeepsAcks: a node whose copy of a stream was fetched again knows, when it leads a
// consumer of it, what was acknowledged before.
func TestRefetchKeepsAcks(t *testing.T) {
	t.Parallel()
	const stream, durable, all, acked = "AGED", "worker", 10, 5
	c := newInProcess(t, nil)
	c.startAll()
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{stream}, Replicas: 3,
		MaxAge: time.Hour}); err != nil {
		t.Fatal(err)
	}
	for range all {
		if _, err := js.Publish(t.Context(), stream, nil); err != nil {
			t.Fatal(err)
		}
	}
	worker, err := js.CreateConsumer(t.Context(), stream, jetstream.ConsumerConfig{Durable: durable,
		AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	for range acked {
		if err := NextMessage(t, worker).DoubleAck(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	if err := c.nodes[2].store.clocks.WriteNote("for the test"); err != nil {
		t.Fatal(err)
	}
	c.stop(2)
	c.start(2)
	c.ready(2)
	untilTrue(t, "the copy was fetched again", func() bool {
		return c.holds(2, stream) == all && strings.Contains(strings.Join(c.nodes[2].status().Store.Repaired, ";"),
			"/"+stream+":")
	})
	nc := c.nodes[0].running.Load().Control
	servertest.RetryUntil(t, "the node leads the consumer", func(ctx context.Context) bool {
		info, err := worker.Info(ctx)
		if err != nil || info.Cluster == nil {
			return false
		}
		if info.Cluster.Leader == c.confs[2].Name {
			return true
		}
		// it is asked for again
		_, _ = nc.RequestWithContext(ctx, "$JS.API.CONSUMER.LEADER.STEPDOWN."+stream+"."+durable,
			[]byte(`{"placement":{"preferred":"`+c.confs[2].Name+`"}}`))
		<-time.After(time.Second)
		return false
	})
	var info *jetstream.ConsumerInfo
	servertest.RetryUntil(t, "the consumer answers", func(ctx context.Context) bool {
		info, err = worker.Info(ctx)
		return err == nil
	})
	if info.AckFloor.Stream != acked {
		t.Errorf("acknowledged up to %+v", info.AckFloor)
	}
	if meta, err := NextMessage(t, worker).Metadata(); err != nil || meta.Sequence.Stream != acked+1 {
		t.Errorf("the next message is %+v, %v", meta, err)
	}
}

// TestOutvotedNodeKeepsItsMessages: two nodes whose clocks are equally wrong make the right one
// leave, and drop messages before their time. The right one keeps them when it comes back, and says
// so.
func TestOutvotedNodeKeepsItsMessages(t *testing.T) {
	t.Parallel()
	const stream, all, left = "AGED", 10, 4
	c := newInProcess(t, nil)
	c.startAll()
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{stream}, Replicas: 3,
		MaxAge: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	for range all {
		if _, err := js.Publish(t.Context(), stream, nil); err != nil {
			t.Fatal(err)
		}
	}
	untilTrue(t, "all have a copy", func() bool {
		return c.holds(0, stream) == all && c.holds(1, stream) == all && c.holds(2, stream) == all
	})

	c.clock[0].Store(int64(time.Hour))
	c.clock[1].Store(int64(time.Hour))
	untilTrue(t, "the right one leaves", c.left[2].Load)
	c.stop(2)
	servertest.RetryUntil(t, "the others drop messages", func(ctx context.Context) bool {
		return s.Purge(ctx, jetstream.WithPurgeKeep(left)) == nil
	})
	for i := range 2 { // a polite stop takes snapshots, which know only what is left
		c.stop(i)
	}
	c.start(0)
	c.start(1)
	c.ready(0, 1)
	// A node restarts if its clock is set back before another one has confirmed it.
	untilTrue(t, "the two have compared their clocks", func() bool { return c.ahead(0, 1, 0) && c.ahead(1, 0, 0) })
	c.clock[0].Store(0)
	c.clock[1].Store(0)
	c.start(2)
	c.ready(2)
	lost := c.nodes[2].status().Store.Lost
	if len(lost) != 1 || !strings.Contains(lost[0], fmt.Sprintf("/%s: %d messages were only on this node",
		stream, all-left)) {
		t.Errorf("the status lists %q", lost)
	}
	kept, err := filepath.Glob(filepath.Join(c.confs[2].DataDir, "damaged", "*", "jetstream", "*", "streams",
		stream, "1.blk"))
	if err != nil || len(kept) != 1 {
		t.Errorf("its messages are not kept: %q, %v", kept, err)
	}
}
