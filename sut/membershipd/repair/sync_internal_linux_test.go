package repair

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// guardOfOneBlock returns the Guard of a new data directory that has one stream, and the path of its only block.
func guardOfOneBlock(t *testing.T) (g *Guard, block string) {
	t.Helper()
	dir := t.TempDir()
	const name = "jetstream/BUS/streams/S/msgs/1.blk"
	if err := os.CopyFS(dir, fstest.MapFS{name: {Data: []byte("message")}}); err != nil {
		t.Fatal(err)
	}
	return New(Config{Name: "n1", DataDir: dir}, slog.New(slog.DiscardHandler)), filepath.Join(dir, name)
}

func TestStopsAndStartsAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		g, _ := guardOfOneBlock(t)
		record := func(do func() error) synctrace.Trace { return synctrace.Record(t, g.cfg.DataDir, do) }
		start := func() error { return g.afterCrash(workaround.FromContext(t.Context())) }
		record(start).WantDurable().WantOrder("write */1.blk")
		record(g.NoteCleanStop).WantDurable().WantOrder("sync */1.blk", "rename * "+cleanStopFile)
		record(start).WantOrder("sync */1.blk")
		record(func() error {
			_, err := g.takeCleanStop()
			return err
		}).WantDurable()
	})
}

func TestRecordsOfDamageAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		g, block := guardOfOneBlock(t)
		record := func(do func() error) synctrace.Trace { return synctrace.Record(t, g.cfg.DataDir, do) }
		record(g.NoteStreams).WantDurable()
		record(func() error { return g.inventories.save("n2", []string{"group"}) }).WantDurable()
		record(func() error { return g.markTruncated(block) }).WantDurable()
		record(func() error {
			stream := store.Stream{Dir: filepath.Dir(filepath.Dir(block))}
			_, err := g.newQuarantine(&storedReplica{Stream: stream, why: "damaged"})
			return err
		}).WantDurable()
	})
}
