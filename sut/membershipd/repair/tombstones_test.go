package repair_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// A server without guards writes the store, so this also shows that those of earlier releases open whole.
func TestASyncDeletesNoLastMessage(t *testing.T) {
	t.Parallel()
	const (
		last     = 3000 // its tombstones fill more than two blocks
		perBlock = 32_000 / 30
	)
	for name, x := range map[string]struct {
		policy         string
		compression    jetstream.StoreCompression
		fullBlock      bool   // the false tombstone gets a block of its own
		before, behind uint64 // a message that is removed before or after the sync
		later          bool   // another message follows
	}{
		"kept":           {policy: repair.PolicyRepair},
		"followed":       {policy: repair.PolicyRepair, later: true},
		"not audited":    {policy: repair.PolicyIgnore},
		"own block":      {policy: repair.PolicyRepair, fullBlock: true, compression: jetstream.S2Compression},
		"removed before": {policy: repair.PolicyRepair, before: last},
		"removed after":  {policy: repair.PolicyRepair, behind: last},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			srv := startServer(t, dir)
			js := servertest.JetStream(t, dial(t, srv))
			_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "Q", MaxBytes: 127_000,
				Compression: x.compression})
			must(t, err)
			queue := queueOf(srv)
			write := func() { _, _, err := queue.StoreMsg("Q", nil, nil, 0); must(t, err) }
			remove := func(seq uint64) {
				if seq > 0 {
					_, err := queue.RemoveMsg(seq)
					must(t, err)
				}
			}
			for range last {
				write()
			}
			for seq := range uint64(last - 1) {
				remove(seq)
			}
			remove(x.before)
			end := seam.AppenderOf(queue)
			for x.fullBlock && end.Extent().Size < perBlock*30 {
				must(t, end.WriteTombstone(1))
			}
			syncs, err := seamtest.Field[atomic.Bool](reflect.ValueOf(queue).Elem(), "syncOnFlush")
			must(t, err)
			syncs.Store(true)
			must(t, queue.FlushAllPending())
			remove(x.behind)
			if x.later {
				write()
			}
			want := queue.State()
			srv.Shutdown()
			srv.WaitForShutdown()
			must(t, os.Remove(filepath.Join(end.Dir(), "msgs", "index.db")))

			g := repair.New(repair.Config{DataDir: dir, Policy: x.policy}, slog.New(slog.NewTextHandler(t.Output(), nil)))
			_, err = g.Repair(t.Context(), nil)
			must(t, err)
			must(t, g.ProtectCompressed(t.Context()))
			if got := queueOf(startServer(t, dir)).State(); got.Msgs != want.Msgs || got.LastSeq != want.LastSeq {
				t.Errorf("%d messages up to %d, want %d up to %d", got.Msgs, got.LastSeq, want.Msgs, want.LastSeq)
			}
		})
	}
}

// A sync empties the file of a block, and takes the block's time for the tombstone a moment later.
func TestAVanishingBlockGetsNoTime(t *testing.T) {
	t.Parallel()
	srv := startServer(t, t.TempDir())
	js := servertest.JetStream(t, dial(t, srv))
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "Q", MaxBytes: 127_000})
	must(t, err)
	_, err = js.Publish(t.Context(), "Q", nil)
	must(t, err)
	end := seam.AppenderOf(queueOf(srv))
	for end.Extent().Last < 3 {
		must(t, end.WriteTombstone(1))
	}
	must(t, os.Truncate(filepath.Join(end.Dir(), "msgs", "2.blk"), 0))
	end.FixEmptyBlockTimes()
	block := reflect.ValueOf(queueOf(srv)).Elem().FieldByName("blks").Index(1).Elem()
	if at := block.FieldByName("last").FieldByName("ts").Int(); at != 0 {
		t.Errorf("the block has the time %d", at)
	}
}

func queueOf(srv *server.Server) server.StreamStore {
	m, _ := seam.FindStream(srv, "$G", "Q")
	return m.Store()
}
