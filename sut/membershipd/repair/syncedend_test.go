package repair_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// recordedStream is a stream with one replica on a running server.
type recordedStream struct {
	t       *testing.T
	dataDir string
	keys    store.Keys
	srv     *server.Server
	js      jetstream.JetStream
	stream  jetstream.Stream
	replica seam.Machine
}

func newRecordedStream(t *testing.T, config jetstream.StreamConfig, key string, syncAlways bool) *recordedStream {
	s := &recordedStream{t: t, dataDir: t.TempDir(), keys: store.Keys{Key: key}}
	options := servertest.Standalone(s.dataDir)
	options.SyncAlways, options.JetStreamKey = syncAlways, key
	s.srv = servertest.Start(t, options)
	s.js = servertest.JetStream(t, servertest.Connect(t, s.srv))
	config.Name, config.Subjects = stream, []string{"s.*"}
	var err error
	s.stream, err = s.js.CreateStream(t.Context(), config)
	must(t, err)
	s.replica, _ = seam.FindStream(s.srv, server.DEFAULT_GLOBAL_ACCOUNT, stream)
	return s
}

func (s *recordedStream) dir() string {
	return filepath.Join(s.dataDir, "jetstream/$G/streams", stream)
}

func (s *recordedStream) publish(subject string, size int) uint64 {
	ack, err := s.js.Publish(s.t.Context(), subject, bytes.Repeat([]byte("x"), size))
	must(s.t, err)
	return ack.Sequence
}

// crash stops the server, and removes the index, which a killed server would not have written.
func (s *recordedStream) crash() {
	s.srv.Shutdown()
	s.srv.WaitForShutdown()
	must(s.t, os.RemoveAll(filepath.Join(s.dir(), "msgs/index.db")))
}

// repair prepares the store as a starting node does. It returns the reported losses and the stream's last sequence.
func (s *recordedStream) repair() (lost []string, last uint64) {
	g := repair.New(repair.Config{Name: "n1", DataDir: s.dataDir, Keys: s.keys, Policy: repair.PolicyRepair,
		ClusterSize: func() int { return 1 }}, slog.New(slog.DiscardHandler))
	_, err := g.Repair(s.t.Context(), nil)
	must(s.t, err)
	all, err := s.keys.Streams(s.dataDir)
	must(s.t, err)
	repaired, err := all[0].Read(s.t.Context())
	must(s.t, err)
	return g.Status().Lost, repaired.Last
}

// TestLostTailIsReported damages the last block of a stream with 20 messages in ways that its checksums do not reveal,
// or that look like an interrupted write.
func TestLostTailIsReported(t *testing.T) {
	t.Parallel()
	const tail = "messages from 11 to 20 are lost"
	cut := func(b []byte) []byte { return b[:len(b)/2] }
	zeroPage := func(b []byte) []byte { clear(b[4096:8192]); return b }
	for name, x := range map[string]struct {
		key           string
		maxAge        time.Duration
		emptyGrouping bool
		damage        func(block []byte) []byte // returns nil to remove the block
		want          string                    // "" for no loss
	}{
		"cut between records": {damage: cut, want: tail},
		"encrypted":           {damage: cut, want: tail, key: "a key for the store of this test"},
		"not expired":         {damage: cut, want: tail, maxAge: 24 * time.Hour},
		"cut in a record":     {damage: func(b []byte) []byte { return b[:len(b)/2+40] }, want: tail},
		"zeros from a record": {damage: func(b []byte) []byte { clear(b[len(b)/2:]); return b }, want: tail},
		"zeros in a record":   {damage: func(b []byte) []byte { clear(b[len(b)/2+40:]); return b }, want: tail},
		"no block":            {damage: func([]byte) []byte { return nil }, want: "messages from 1 to 20 are lost"},
		"empty grouping file": {damage: zeroPage, emptyGrouping: true, want: "messages from 4 to 8 are lost"},

		"intact":            {damage: func(b []byte) []byte { return b }},
		"interrupted write": {damage: func(b []byte) []byte { return append(b, make([]byte, 1000)...) }},
		"expired":           {damage: func([]byte) []byte { return nil }, maxAge: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newRecordedStream(t, jetstream.StreamConfig{MaxAge: x.maxAge}, x.key, true)
			for range 20 {
				s.publish("s.0", 1000)
			}
			must(t, repair.RecordSyncedEnd(s.replica))
			s.crash()
			must(t, os.Chtimes(mark.EndFile(s.dir()), time.Time{}, time.Now().Add(-2*time.Hour)))
			path := filepath.Join(s.dir(), "msgs/1.blk")
			block, err := os.ReadFile(path)
			must(t, err)
			if block = x.damage(block); block == nil {
				must(t, os.Remove(path))
			} else {
				must(t, os.WriteFile(path, block, 0o600))
			}
			if x.emptyGrouping {
				must(t, os.WriteFile(mark.GroupCommitFile(s.dir()), nil, 0o600))
			}
			for start := range 2 { // the second start must repeat the report, and add none
				lost, last := s.repair()
				if x.want == "" && len(lost) > 0 || x.want != "" && (len(lost) != 1 || !strings.Contains(lost[0], x.want)) {
					t.Errorf("start %d reports the losses %q, want %q", start+1, lost, x.want)
				}
				if last != 20 {
					t.Errorf("after start %d the stream ends at %d, so it would use sequences again", start+1, last)
				}
			}
		})
	}
}

// A power failure may take the newest messages of a stream that is not synced after each write.
func TestUnsyncedStreamHasNoSyncedEnd(t *testing.T) {
	t.Parallel()
	for _, s := range []*recordedStream{
		newRecordedStream(t, jetstream.StreamConfig{}, "", false),
		newRecordedStream(t, jetstream.StreamConfig{PersistMode: jetstream.AsyncPersistMode}, "", true),
	} {
		s.publish("s.0", 10)
		must(t, repair.RecordSyncedEnd(s.replica))
		if end := mark.ReadEnd(s.dir()); end != (mark.End{}) {
			t.Errorf("the record claims %+v", end)
		}
	}
}

// TestRemovalsAreNoLostTail removes messages in every way, and audits the files after each step as if the server had
// been killed there.
func TestRemovalsAreNoLostTail(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]jetstream.StreamConfig{
		"limits":   {},
		"bucket":   {MaxMsgsPerSubject: 1},
		"interest": {Retention: jetstream.InterestPolicy},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config.MaxBytes = 127_000 // blocks of 32,000 bytes
			s, ctx := newRecordedStream(t, config, "", true), t.Context()
			_, err := s.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c", FilterSubject: "s.0"})
			must(t, err)
			random := rand.New(rand.NewPCG(1, 0))
			last := s.publish("s.0", 10)
			for step := range 300 {
				subject, recent := fmt.Sprint("s.", random.IntN(3)), last-random.Uint64N(min(last, 3))
				switch random.IntN(14) {
				case 0, 1:
					_ = s.stream.DeleteMsg(ctx, recent) // it may be gone already
				case 2:
					_ = s.stream.SecureDeleteMsg(ctx, recent)
				case 3:
					must(t, s.stream.Purge(ctx, jetstream.WithPurgeSubject(subject)))
				case 4:
					must(t, s.stream.Purge(ctx, jetstream.WithPurgeSequence(recent+1)))
				case 5:
					must(t, s.stream.Purge(ctx, jetstream.WithPurgeKeep(random.Uint64N(2))))
				default:
					last = s.publish(subject, 9000)
				}
				if random.IntN(3) > 0 { // the record lags at times
					must(t, repair.RecordSyncedEnd(s.replica))
				}
				files, _ := store.Find(s.dataDir, "$G/"+stream, false)
				found, err := files.Audit(ctx)
				must(t, err)
				if files.CheckSyncedEnd(&found); found.SyncedLast > 0 {
					t.Fatalf("step %d: %+v", step, found.Damaged)
				}
			}
			if mark.ReadEnd(s.dir()).Seq == 0 {
				t.Error("nothing was recorded")
			}
		})
	}
}
