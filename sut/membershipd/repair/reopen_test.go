package repair_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// single is a server with the stream Q.
type single struct {
	t   *testing.T
	dir string
	srv *server.Server
	js  jetstream.JetStream
}

func newSingle(t *testing.T, config jetstream.StreamConfig, consumers ...string) *single {
	s := &single{t: t, dir: t.TempDir()}
	s.start()
	config.Name = "Q"
	_, err := s.js.CreateStream(t.Context(), config)
	must(t, err)
	for _, name := range consumers {
		_, err := s.js.CreateConsumer(t.Context(), "Q", jetstream.ConsumerConfig{Durable: name})
		must(t, err)
	}
	return s
}

// start prepares the store as a node does.
func (s *single) start() {
	g := repair.New(repair.Config{DataDir: s.dir, Policy: repair.PolicyRepair},
		slog.New(slog.NewTextHandler(s.t.Output(), nil)))
	_, err := g.Repair(s.t.Context(), nil)
	must(s.t, err)
	must(s.t, g.ProtectCompressed(s.t.Context()))
	s.srv = startServer(s.t, s.dir)
	s.js = servertest.JetStream(s.t, dial(s.t, s.srv))
}

func (s *single) stop() {
	s.srv.Shutdown()
	s.srv.WaitForShutdown()
}

func (s *single) path(name string) string {
	return filepath.Join(s.dir, "jetstream/$G/streams/Q", name)
}

func (s *single) edit(name string, change func([]byte) []byte) {
	b, err := os.ReadFile(s.path(name))
	must(s.t, err)
	must(s.t, os.WriteFile(s.path(name), change(b), 0o600))
}

func (s *single) publish() {
	_, err := s.js.Publish(s.t.Context(), "Q", make([]byte, 1000))
	must(s.t, err)
}

// consume acknowledges the next message, which must have this sequence.
func (s *single) consume(consumer string, want uint64) {
	s.t.Helper()
	c, err := s.js.Consumer(s.t.Context(), "Q", consumer)
	must(s.t, err)
	m, err := servertest.Next(c)
	must(s.t, err)
	if got, err := m.Metadata(); err != nil || got.Sequence.Stream != want {
		s.t.Errorf("%s gets %+v, want message %d: %v", consumer, got, want, err)
	}
	must(s.t, m.DoubleAck(s.t.Context()))
}

func (s *single) wantMessages(want uint64) {
	s.t.Helper()
	if got := queueOf(s.srv).State().Msgs; got != want {
		s.t.Fatalf("the stream has %d messages, want %d", got, want)
	}
}

//workaround:test async-metadata
func TestTornStateOfAnUnsyncedConsumer(t *testing.T) {
	t.Parallel()
	s := newSingle(t, jetstream.StreamConfig{PersistMode: jetstream.AsyncPersistMode}, "torn", "whole")
	s.publish()
	s.publish()
	s.consume("torn", 1)
	s.consume("whole", 1)
	s.stop()
	must(t, os.WriteFile(s.path("obs/torn/o.dat"), make([]byte, 8), 0o600))
	s.start()
	s.consume("torn", 1)
	s.consume("whole", 2)
}

// nats-server 2.15.3 has written meta.inf, but not meta.sum. 2.15.4 would open the stream without that consumer, and
// remove the message that only the other one has acknowledged. On 2.15.3 only the checksum shows that risk.
//
//workaround:unit update-crash
func TestCrashWithinAConsumersEdit(t *testing.T) {
	t.Parallel()
	s := newSingle(t, jetstream.StreamConfig{Retention: jetstream.InterestPolicy}, "edited", "other")
	s.publish()
	s.consume("other", 1)
	s.stop()
	s.edit("obs/edited/meta.inf", func(b []byte) []byte {
		return bytes.Replace(b, []byte("{"), []byte(`{"description":"new",`), 1)
	})
	s.start()
	s.wantMessages(1)
	s.consume("edited", 1)
	s.stop()
	stream, err := store.Streams(s.dir)
	must(t, err)
	if wrong, err := stream[0].ConfirmConsumers(); len(wrong) > 0 || err != nil {
		t.Errorf("the checksums of %q were still wrong: %v", wrong, err)
	}
}

// nats-server 2.15.3 leaves its last block compressed after a kill or a truncation, and can then write an index.
// 2.15.4 looks for that only if it has no current index.
//
//workaround:test compressed-block indexed=true
func TestCompressedLastBlock(t *testing.T) {
	t.Parallel()
	for _, indexed := range []bool{true, false} {
		t.Run(fmt.Sprint("indexed=", indexed), func(t *testing.T) {
			s := newSingle(t, jetstream.StreamConfig{Compression: jetstream.S2Compression})
			s.publish()
			s.stop()
			s.edit("msgs/1.blk", func(b []byte) []byte {
				head := server.CompressionInfo{Algorithm: server.S2Compression, OriginalSize: uint64(len(b))}
				body, err := server.S2Compression.Compress(b)
				must(t, err)
				return append(head.MarshalMetadata(), body...)
			})
			if !indexed {
				must(t, os.Remove(s.path("msgs/index.db")))
			}
			s.start()
			s.publish()
			s.stop()
			reopened := queueOf(startServer(t, s.dir))
			for seq := range uint64(2) {
				_, err := reopened.LoadMsg(seq+1, nil)
				must(t, err)
			}
		})
	}
}

// The tombstone is one that a sync of nats-server 2.15.3 writes: see TestASyncDeletesNoLastMessage.
//
//workaround:test false-tombstone
func TestFalseTombstoneOfAnOlderServer(t *testing.T) {
	t.Parallel()
	s := newSingle(t, jetstream.StreamConfig{})
	s.publish()
	s.stop()
	s.edit("msgs/1.blk", func(b []byte) []byte {
		head, key := []byte{0: 30, 4: 1, 11: 0x40, 21: 0}, sha256.Sum256([]byte("Q-1")) // length, sequence, tombstone
		return binary.LittleEndian.AppendUint64(slices.Concat(b, head), highwayhash.Sum64(head[4:20], key[:]))
	})
	s.start()
	s.wantMessages(1)
}

// The test takes the steps of a replay: it cuts the store back, has the consumer check, and stores the job again.
//
//workaround:test job-stays
func TestReplayedJobIsRemoved(t *testing.T) {
	t.Parallel()
	s := newSingle(t, jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}, "workers")
	s.publish()
	s.consume("workers", 1)
	m, _ := seam.FindStream(s.srv, "$G", "Q")
	consumers := m.Consumers()
	all := func(seam.Ledger) bool { return true }
	check := func() { _, _ = consumers.CheckInterest(new(m.Store().State()), all) } // fails while the store is behind
	servertest.WaitUntil(t, "the job is removed", func() bool { return m.Store().State().Msgs == 0 })
	must(t, m.Store().Truncate(0))
	check()
	_, _, err := m.Store().StoreMsg("Q", nil, nil, 0)
	must(t, err)
	if set := workaround.FromContext(t.Context()); set.On(workaround.RemoveAckedJobs) {
		must(t, repair.ForgetChecks(set, s.srv.GlobalAccount()))
	}
	check()
	s.wantMessages(0)
}
