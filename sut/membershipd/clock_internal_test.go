//go:build long

package membershipd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
)

// awayFor makes a stopped node believe that it was down for so long.
func (c *inProcess) awayFor(i int, d time.Duration) {
	c.t.Helper()
	then := time.Now().Add(-d)
	if err := os.Chtimes(filepath.Join(c.confs[i].DataDir, diskprobe.File), then, then); err != nil {
		c.t.Fatal(err)
	}
}

func (c *inProcess) reasons(i int) string {
	return strings.Join(c.nodes[i].evaluator.View().Reasons, "; ")
}

// TestWrongClock starts a node whose clock is an hour off. It must wait and say why, and start once
// its clock is right, or at once with --on-clock=ignore.
func TestWrongClock(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()

	c.stop(2)
	c.clock[2].Store(int64(time.Hour))
	c.start(2)
	untilTrue(t, "the node says that its clock is wrong", func() bool {
		return strings.Contains(c.reasons(2), "1h0m0s ahead of that of n1")
	})
	if c.nodes[2].running.Load() != nil {
		t.Error("its server runs")
	}
	const meanwhile = "MEANWHILE"
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: meanwhile, Subjects: []string{meanwhile},
		Replicas: 3}); err != nil {
		t.Errorf("a stream cannot be made while a node waits for its clock: %v", err)
	}
	if _, err := js.Publish(t.Context(), meanwhile, []byte("one")); err != nil {
		t.Error(err)
	}
	c.clock[2].Store(0)
	c.ready(2)
	untilTrue(t, "the node has its replica of what was made meanwhile",
		func() bool { return c.holds(2, meanwhile) == 1 })

	c.stop(2)
	c.clock[2].Store(-int64(time.Hour)) // it was last up in its future
	c.start(2)
	untilTrue(t, "the node says that its clock is behind", func() bool {
		return strings.Contains(c.reasons(2), "1h0m0s behind that of n2")
	})
	c.stop(2)
	c.confs[2].OnClock = clock.Ignore
	c.start(2)
	c.ready(2)
}

// TestClockColdStart starts all nodes after a day, one of them with a wrong clock. The other two
// must start.
func TestClockColdStart(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	for i := range c.nodes {
		c.stop(i)
		c.awayFor(i, 24*time.Hour)
	}
	c.clock[1].Store(int64(10 * time.Minute))
	for i := range c.nodes {
		c.start(i)
	}
	c.ready(0, 2)
	untilTrue(t, "the third node says that its clock is wrong",
		func() bool { return strings.Contains(c.reasons(1), "10m0s ahead") })
	c.clock[1].Store(0)
	c.ready(1)
}

// TestClockAlone starts a node that was down and hears from no other. It must start all the same. A
// node that was up a moment ago must not ask at all.
func TestClockAlone(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	for i := range c.nodes {
		c.stop(i)
	}
	c.awayFor(0, time.Hour)
	c.start(0)
	untilTrue(t, "it is asking", func() bool { return strings.Contains(c.reasons(0), "the clock is being compared") })
	untilTrue(t, "its server runs", func() bool { return c.nodes[0].running.Load() != nil })
	c.stop(0)
	c.start(0)
	untilTrue(t, "its server runs at once", func() bool {
		if r := c.reasons(0); strings.Contains(r, "clock") {
			t.Fatalf("it asks for the time: %q", r)
		}
		return c.nodes[0].running.Load() != nil
	})
}
