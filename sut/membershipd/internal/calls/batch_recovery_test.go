package calls_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

//workaround:test batch-at-limit cut
func TestACrashLeavesAWholeBatchOrNone(t *testing.T) {
	// The stream has the message z. The batch has 41 other subjects, and the crash comes when its 40th message, z again,
	// has been written.
	const before, batch = "abcdefghijklmnopqrstuvwxyABCDEFGHIJKLMN", "zOP"
	const total, sector = uint64(len(before + batch)), 512
	for name, tc := range map[string]struct {
		stream     string
		lostSector int64 // 0 for none, and -1 for the part of a sector in which the batch begins
		completed  bool  // the batch was stored and its last message deleted, but the server's copy of it is back
		msgs, last uint64
	}{
		"cut":        {msgs: total, last: total + 1},
		"completed":  {completed: true, msgs: total - 1, last: total + 1},
		"interest":   {stream: `,"retention":"interest"`, msgs: total, last: total + 1},
		"torn":       {lostSector: 3, msgs: total, last: total + 1},
		"torn-start": {lostSector: -1, msgs: 1, last: 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := clusterOf(t, 3, true, func(c *cluster) { c.syncAlways = true })
			c.createInherited("S", replacingBatches+tc.stream)
			c.check(c.consumer("S", "c", ""))
			c.publish("S", "z")
			node := slices.IndexFunc(c.servers, func(srv *server.Server) bool {
				_, ok := seam.FindStream(srv, "BUS", "S")
				return ok
			})
			dir, crashed := c.options[node].StoreDir, t.TempDir()
			const streamDir = "jetstream/BUS/streams/S"
			const block = streamDir + "/msgs/1.blk"
			synced, err := os.Stat(filepath.Join(dir, block))
			c.check(err)
			m, _ := seam.FindStream(c.servers[node], "BUS", "S")
			messages := m.Store()
			crash := sync.OnceFunc(func() {
				c.check(messages.FlushAllPending())
				c.check(os.CopyFS(crashed, os.DirFS(filepath.Join(dir, streamDir))))
			})
			seam.BeforeRemovals(messages, func(uint64, string) { crash() })
			ack := c.answer(c.sendBatch("S", before+batch))
			c.check(ack.ToError())

			var part string // of the stream's directory, which goes back to the moment of the crash
			if tc.completed {
				c.check(c.api("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, ack.Sequence)))
				part = "batches"
			}
			c.stop()
			c.check(os.RemoveAll(filepath.Join(dir, streamDir, part)))
			c.check(os.Rename(filepath.Join(crashed, part), filepath.Join(dir, streamDir, part)))
			if tc.lostSector != 0 {
				from := max(tc.lostSector*sector, synced.Size())
				f, err := os.OpenFile(filepath.Join(dir, block), os.O_WRONLY, 0)
				c.check(err)
				_, err = f.WriteAt(make([]byte, sector-from%sector), from)
				c.check(err)
				c.check(f.Close())
			}
			s, _ := store.Find(dir, "BUS/S", false)
			_, err = s.RecoverBatch()
			c.check(err)
			if audit, err := s.Audit(t.Context()); err != nil || len(audit.Damaged) > 0 {
				t.Fatalf("the audit finds %+v (%v)", audit.Damaged, err)
			}
			c.start(true)
			c.holds("S", tc.msgs, tc.last)
			c.publish("S", "Q") // the stream still subscribes to its subjects
		})
	}
}
