package membershipd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestNodeReportsDamagedConsumer flips a bit that would make a consumer with one replica skip its waiting messages.
func TestNodeReportsDamagedConsumer(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := newInProcess(t, nil)
	c.startAll()
	// Group commit, which also hooks the consumer's writes, does not apply to an interest stream.
	node := c.unreplicatedStream(jetstream.StreamConfig{Name: "JOBS", Retention: jetstream.InterestPolicy}, 0)
	js := c.busAt((node + 1) % len(c.nodes))
	worker, err := js.CreateConsumer(t.Context(), "JOBS", jetstream.ConsumerConfig{Durable: "worker"})
	must(err)
	for range 5 {
		_, err := js.Publish(t.Context(), "JOBS", nil)
		must(err)
	}
	consume := func(want uint64) {
		t.Helper()
		m, err := servertest.Next(worker)
		must(err)
		if got, err := m.Metadata(); err != nil || got.Sequence.Stream != want {
			t.Fatalf("the consumer gets %+v, want message %d: %v", got, want, err)
		}
		must(m.DoubleAck(t.Context()))
	}
	consume(1)
	c.stop(node)
	path := filepath.Join(c.busStreamDir(node, "JOBS"), "obs/worker/o.dat")
	state, err := os.ReadFile(path)
	must(err)
	const deliveredSeqOffset = 5
	state[deliveredSeqOffset] ^= 4
	must(os.WriteFile(path, state, 0o600))
	if lost := c.lossesAfterStart(node); len(lost) != 1 || !strings.Contains(lost[0], "deliver policy: worker") {
		t.Errorf("the node reports the losses %q", lost)
	}
	consume(2)
}
