package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/internal/synctrace"
)

// These tests check that each change to a store survives a power failure, and that the steps of a change reach the
// disk in the order on which its recovery relies.

// A tracedStore is a directory with the stream S and the empty directory "aside".
type tracedStore struct {
	*testing.T
	Stream

	root, aside string
}

func newTracedStore(t *testing.T, files map[string]string) tracedStore {
	root := t.TempDir()
	s := tracedStore{t, Stream{Name: "S", Dir: filepath.Join(root, "S"), Config: Config{Name: "S"}},
		root, filepath.Join(root, "aside")}
	tree := fstest.MapFS{"aside": {Mode: os.ModeDir}}
	for name, content := range files {
		tree["S/"+name] = &fstest.MapFile{Data: []byte(content)}
	}
	if err := os.CopyFS(root, tree); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s tracedStore) record(do func() error) synctrace.Trace {
	s.Helper()
	return synctrace.Record(s.T, s.root, do)
}

// encodedBlock returns the content of the stream's block with this number.
func encodedBlock(t *testing.T, number uint32, records ...rawRecord) string {
	var e encoder
	if err := e.startBlock("S", number); err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		e.add(r)
	}
	return string(e.buf)
}

func recordOf(seq uint64, payload string) rawRecord {
	return rawRecord{seq: seq, ts: time.Now().UnixNano(), subject: []byte("subject"), payload: []byte(payload)}
}

// twoMessages returns a block with two messages, which follow those of the blocks before it.
func twoMessages(t *testing.T, number uint32) string {
	return encodedBlock(t, number, recordOf(uint64(2*number-1), "first"), recordOf(uint64(2*number), "second"))
}

func TestRepairsOfBlocksAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s := newTracedStore(t, map[string]string{"msgs/1.blk": twoMessages(t, 1), "msgs/2.blk": twoMessages(t, 2),
			"msgs/index.db": "outdated"})
		s.record(s.SyncEnd).WantOrder("sync S/msgs/2.blk")
		s.record(s.DropCaches).WantDurable()
		s.record(func() error { return s.Cut(ctx, Hole{First: 1, Last: 1, After: 2}, s.aside) }).WantDurable().
			WantOrder("link * aside/2.blk", "sync aside", "rename * S/msgs/1.blk")

		split := func(x rawRecord) bool { return x.seq > 1 }
		s.record(func() error { return s.rewriteUncompressed(ctx, blockFile{1, s.Block(1).Path}, split) }).WantDurable().
			WantOrder("rename * S/msgs/1.blk", "sync S/msgs", "rename * S/msgs/2.blk")

		purged := newTracedStore(t, map[string]string{metaFile: "{}"}) // a crash during a purge has left no "msgs"
		purged.record(func() error { return purged.Fill(ctx, Hole{First: 1, Last: 1}, nil, purged.aside) }).WantDurable()

		halfPurged := newTracedStore(t, map[string]string{newMsgsDir + "/2.key": "key", "msgs/2.blk": ""})
		halfPurged.record(func() error { return Keys{}.finishInstalls(halfPurged.root) }).WantDurable().
			WantOrder("remove S/msgs/2.blk", "sync S/msgs", "remove */2.key")
	})
}

func TestDroppingAFalseTombstoneIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		s := newTracedStore(t, map[string]string{"msgs/1.blk": twoMessages(t, 1), "msgs/index.db": "outdated",
			"msgs/2.blk": encodedBlock(t, 2, rawRecord{seq: 2 | tombstoneBit})})
		s.record(func() error {
			_, err := s.DropFalseTombstones(t.Context())
			return err
		}).WantDurable().WantOrder("remove S/msgs/index.db", "sync S/msgs", "* S/msgs/2.blk")
	})
}

func TestCuttingATornGroupIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		torn := []byte(encodedBlock(t, 1, recordOf(1, "a"), recordOf(2, strings.Repeat("b", 4*sectorSize)), recordOf(3, "c")))
		clear(torn[sectorSize : 2*sectorSize])
		s := newTracedStore(t, map[string]string{"msgs/1.blk": string(torn)})
		s.record(func() error {
			_, err := s.undoGroupCommit(mark.Position{Block: 1})
			return err
		}).WantDurable()
	})
}

func TestChangesOfMetadataAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		var state consumerState
		s := newTracedStore(t, map[string]string{metaFile: "{}", metaSumFile: "wrong", "msgs/1.blk": "",
			"obs/C/meta.inf": "{}", "obs/C/meta.sum": "wrong", "obs/C/o.dat": string(state.encode()),
			"obs/D/o.dat": "damaged"})
		s.Config.Replicas = 1
		s.record(func() error {
			_, err := s.ConfirmConsumers()
			return err
		}).WantDurable()
		s.record(func() error { return s.editConsumer("C", func(*consumerState) {}) }).WantDurable()
		// The caller syncs aside, when it writes its report there.
		s.record(func() error { return s.DropCorruptStates(s.aside) }).WantDurable("aside/obs.D")

		s.record(func() error { return s.substituteMeta([]byte("{}")) }).
			WantOrder("rename * S/meta.sum.own", "sync S", "write S/meta.inf")
		s.record(s.RestoreLimits).WantDurable()
		s.record(func() error { return s.DropMetadata(s.aside) }).WantDurable()
		s.record(func() error { return s.MoveInto(s.aside) }).WantDurable()

		staged := newTracedStore(t, map[string]string{metaFile + stagedSuffix: "{}", metaSumFile + stagedSuffix: "sum"})
		staged.record(func() error { return Keys{}.finishInstalls(staged.root) }).WantDurable().
			WantOrder("remove S/meta.inf*", "sync S", "remove S/meta.sum*")
	})
}

func TestAConfirmedChecksumIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		const config = `{"Created":"2026-01-01T00:00:00Z","name":"S"}`
		s := newTracedStore(t, map[string]string{metaFile: config, metaSumFile: "wrong"})
		s.Config.Created = time.Now()
		metaLog := newTracedStore(t, map[string]string{"msgs/1.blk": encodedBlock(t, 1, recordOf(1, config))})
		s.record(func() error {
			_, err := s.ConfirmMetadata(t.Context(), metaLog.Stream)
			return err
		}).WantDurable()
	})
}

func TestChangesOfRaftLogsAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		peer := newTracedStore(t, map[string]string{"msgs/1.blk": twoMessages(t, 1), "snapshots/snap.1.0": "damaged"})
		peer.record(func() error { return peer.DropSnapshots(peer.aside) }).WantDurable()
		peer.record(func() error { return peer.InstallSnapshot(Entry{Position: Position{Term: 1, Index: 1}}, nil) }).
			WantOrder("sync S/snapshot.new", "rename S/snapshot.new *").
			WantDurable("S/snapshot.new") // nothing reads this name if it comes back
		snapshot, err := peer.Snapshot()
		if err != nil {
			t.Fatal(err)
		}

		s := newTracedStore(t, map[string]string{"tav.idx": "vote"})
		s.record(func() error { return s.Adopt(t.Context(), snapshot, peer.Excerpt, filepath.Join(s.aside, "S")) }).
			WantDurable().WantOrder("sync .new.S", "sync .", "rename S aside/S")
	})
}

func TestEncryptionIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		index := make([]byte, minIndexFile)
		s := newTracedStore(t, map[string]string{metaFile: "{}", "msgs/1.blk": twoMessages(t, 1), metaSumFile: "sum",
			"msgs/index.db": string(index) + string(checksum("S", index))})
		convert := func() error { return s.convert(t.Context(), func(Stream, int, int) {}) }
		s.keys = &Keys{Key: "first"}
		s.record(convert).WantDurable().WantOrder(
			"write S/msgs/1.blk.new", "sync S/msgs", "rename * S/msgs/1.key.new", "sync S/msgs",
			"rename * S/msgs/1.blk", "sync S/msgs", "rename * S/msgs/1.key", "sync S/msgs",
			"rename * S/meta.key", "rename * S/msgs/index.db")
		s.keys = &Keys{Key: "second", Previous: "first"}
		s.record(convert).WantDurable().WantOrder("rename * S/msgs/1.key")
		s.record(func() error { return keyCheck{}.write(s.root) }).WantDurable()

		s = newTracedStore(t, map[string]string{raftDir + "/S/meta.key": ""}) // a Raft log with a torn key
		log := Stream{Name: "S", Dir: filepath.Join(s.Dir, raftDir, "S"), keys: &Keys{Key: "first"}}
		s.record(log.dropDamagedLogKey).WantDurable()
	})
}
