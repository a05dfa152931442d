package repair_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// stoppedConsumer returns a stopped stream with five messages. Its consumer "c" has acknowledged the first and the
// third message, and the second is pending.
func stoppedConsumer(t *testing.T, key string, withChecksum bool) (s *recordedStream, statePath string, state []byte) {
	s = newRecordedStream(t, jetstream.StreamConfig{}, key, true)
	c, err := s.stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "c"})
	must(t, err)
	if withChecksum {
		seam.ChecksumConsumer(s.srv, server.DEFAULT_GLOBAL_ACCOUNT, stream, "c")
	}
	for range 5 {
		s.publish("s.0", 10)
	}
	for _, acks := range []bool{true, false, true} {
		m, err := servertest.Next(c)
		must(t, err)
		if acks {
			must(t, m.DoubleAck(t.Context()))
		}
	}
	s.crash()
	statePath = filepath.Join(s.dir(), "obs/c/o.dat")
	state, err = os.ReadFile(statePath)
	must(t, err)
	return s, statePath, state
}

func TestEveryFlippedBitInAConsumerStateIsFound(t *testing.T) {
	t.Parallel()
	s, path, state := stoppedConsumer(t, "", true)
	files, _ := store.Find(s.dataDir, "$G/"+stream, false)
	for bit := range 8 * len(state) {
		damaged := bytes.Clone(state)
		damaged[bit/8] ^= 1 << (bit % 8)
		must(t, os.WriteFile(path, damaged, 0o600))
		if len(files.CorruptConsumers()) != 1 {
			t.Errorf("bit %d of %x goes unnoticed", bit, state)
		}
	}
}

func TestDamagedConsumerStateIsReported(t *testing.T) {
	t.Parallel()
	const key, deliveredSeqOffset = "a key for the store of this test", 5
	intact := func(b []byte) []byte { return b }
	skipAhead := func(b []byte) []byte { b[deliveredSeqOffset] ^= 64; return b }
	for name, x := range map[string]struct {
		key                        string
		noChecksum, grouping, lost bool
		damage                     func(state []byte) []byte
	}{
		"intact":           {damage: intact},
		"intact encrypted": {damage: intact, key: key},
		"earlier release":  {damage: intact, noChecksum: true},

		"flipped bit":          {lost: true, damage: skipAhead},
		"encrypted":            {lost: true, damage: skipAhead, key: key},
		"after a group commit": {lost: true, damage: skipAhead, grouping: true},
		"zeros":                {lost: true, damage: func(b []byte) []byte { clear(b); return b }},
		"cut":                  {lost: true, damage: func(b []byte) []byte { return b[:4] }},
		"empty":                {lost: true, damage: func([]byte) []byte { return nil }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, path, state := stoppedConsumer(t, x.key, !x.noChecksum)
			must(t, os.WriteFile(path, x.damage(state), 0o600))
			if x.grouping {
				must(t, os.WriteFile(mark.GroupCommitFile(s.dir()), mark.Position{Block: 1}.Bytes(), 0o600))
			}
			for start := range 2 { // the second start must repeat the report, and add none
				lost, _ := s.repair()
				if !x.lost && len(lost) > 0 || x.lost && (len(lost) != 1 || !strings.Contains(lost[0], "deliver policy: c;")) {
					t.Errorf("start %d reports the losses %q", start+1, lost)
				}
			}
			if x.key != "" {
				return
			}
			// A server without the daemon's hook reads the state, as after a rollback.
			c, err := servertest.JetStream(t, dial(t, startServer(t, s.dataDir))).Consumer(t.Context(), stream, "c")
			must(t, err)
			if got, want := c.CachedInfo().Delivered.Stream, map[bool]uint64{false: 3, true: 0}[x.lost]; got != want {
				t.Errorf("the consumer continues after message %d, want %d", got, want)
			}
		})
	}
}
