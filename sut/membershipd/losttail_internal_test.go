package membershipd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/mark"
)

// TestNodeReportsLostTail cuts the only replica of a stream between two records.
func TestNodeReportsLostTail(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	node := c.unreplicatedStream(jetstream.StreamConfig{Name: "LOG"}, 10)
	dir := c.busStreamDir(node, "LOG")
	untilTrue(t, "the end is recorded", func() bool { return mark.ReadEnd(dir).Seq == 10 })
	c.stop(node)
	block := filepath.Join(dir, "msgs/1.blk")
	info, err := os.Stat(block)
	if err != nil {
		t.Fatal(err)
	}
	// A killed server would not have written the index.
	if err := errors.Join(os.Truncate(block, info.Size()/2), os.Remove(filepath.Join(dir, "msgs/index.db"))); err != nil {
		t.Fatal(err)
	}
	if lost := c.lossesAfterStart(node); len(lost) != 1 || !strings.Contains(lost[0], "BUS/LOG: messages from 6 to 10") {
		t.Errorf("the node reports the losses %q", lost)
	}
	if ack, err := c.busAt(node).Publish(t.Context(), "LOG", nil); err != nil || ack.Sequence != 11 {
		t.Errorf("the next publish gets %+v, want sequence 11: %v", ack, err)
	}
}
