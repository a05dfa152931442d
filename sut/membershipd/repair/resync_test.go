package repair_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// n1 had a wrong clock, and has the longest log. Its last entry may be committed only if n3 has lost its disk.
func TestResyncDropsNoEntryThatMayBeCommitted(t *testing.T) {
	t.Parallel()
	const group = "S-R3F-test"
	for thirdHasLog, want := range map[bool]uint64{true: 1, false: 2} {
		n := newNodes(t, jetstream.StreamConfig{MaxAge: time.Hour})
		n.addLogAt(0, group, messages, 2)
		n.addLog(1, group)
		if thirdHasLog {
			n.addLog(2, group)
		}
		for i := 1; i <= 2; i++ {
			_, done := n.start(i, repair.PolicyRepair)
			n.await(done)
		}
		g := repair.New(repair.Config{Name: "n1", DataDir: n.dirs[0], Policy: repair.PolicyRepair,
			ClusterSize: func() int { return len(n.dirs) }}, slog.New(slog.NewTextHandler(t.Output(), nil)))
		nc := dial(t, n.hub)
		whole, err := g.Resync(t.Context(), func() (*nats.Conn, func(), error) { return nc, func() {}, nil })
		must(t, err)
		log, _ := store.Find(n.dirs[0], group, true)
		if end, err := log.End(t.Context()); !whole || err != nil || end.Index != want {
			t.Errorf("n3 has its log: %t; that of n1 ends at %d, want %d (%t, %v)", thirdHasLog, end.Index, want, whole, err)
		}
	}
}
