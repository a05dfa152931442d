package repair_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

const (
	stream   = "S"
	messages = 400
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startServer(t *testing.T, storeDir string) *server.Server {
	t.Helper()
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: storeDir != "",
		StoreDir: storeDir, NoSigs: true})
	must(t, err)
	s.Start()
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(servertest.WaitTimeout) {
		t.Fatal("the server does not start")
	}
	return s
}

func dial(t *testing.T, s *server.Server) *nats.Conn {
	t.Helper()
	nc, err := connect(s)
	must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// nodes are the data directories of three nodes that have the same copy of one stream, or of one
// Raft log.
type nodes struct {
	t    *testing.T
	hub  *server.Server // what they talk over
	dirs [3]string
	log  bool
}

func newNodes(t *testing.T, config jetstream.StreamConfig) *nodes {
	t.Helper()
	n := &nodes{t: t, hub: startServer(t, "")}
	for i := range n.dirs {
		n.dirs[i] = t.TempDir()
	}
	s := startServer(t, n.dirs[0])
	js := servertest.JetStream(t, dial(t, s))
	config.Name, config.Subjects, config.MaxBytes = stream, []string{stream}, 127_000 // blocks of 32,000 bytes
	_, err := js.CreateStream(t.Context(), config)
	must(t, err)
	for i := range messages {
		_, err := js.Publish(t.Context(), stream, fmt.Appendf(nil, "%0200d", i))
		must(t, err)
	}
	s.Shutdown()
	s.WaitForShutdown()
	n.setReplicas(0, 3)
	for _, to := range n.dirs[1:] {
		must(t, os.CopyFS(to, os.DirFS(n.dirs[0])))
	}
	return n
}

func (n *nodes) copyOf(i int) store.Stream {
	n.t.Helper()
	target := "$G/" + stream
	if n.log {
		target = stream
	}
	s, ok := store.Find(n.dirs[i], target, n.log)
	if !ok {
		n.t.Fatalf("n%d has no copy", i+1)
	}
	return s
}

// setReplicas changes the metadata as a server does.
func (n *nodes) setReplicas(i, replicas int) {
	n.t.Helper()
	path := filepath.Join(n.copyOf(i).Dir, "meta.inf")
	b, err := os.ReadFile(path)
	must(n.t, err)
	at := bytes.Index(b, []byte(`"num_replicas":`)) + len(`"num_replicas":`)
	b[at] = byte('0' + replicas)
	key := sha256.Sum256([]byte(stream))
	h, err := highwayhash.New64(key[:])
	must(n.t, err)
	_, _ = h.Write(b)
	must(n.t, os.WriteFile(path, b, 0o600))
	must(n.t, os.WriteFile(filepath.Join(filepath.Dir(path), "meta.sum"), []byte(hex.EncodeToString(h.Sum(nil))), 0o600))
}

// makeLogs turns the copies of the stream into Raft logs, which have the same format.
func (n *nodes) makeLogs() {
	n.t.Helper()
	for i, dir := range n.dirs {
		logs := filepath.Join(dir, "jetstream", "$SYS", "_js_")
		must(n.t, os.MkdirAll(logs, 0o700))
		must(n.t, os.Rename(n.copyOf(i).Dir, filepath.Join(logs, stream)))
	}
	n.log = true
}

// flip changes one bit of a message.
func (n *nodes) flip(i int, seq uint64) {
	n.t.Helper()
	n.edit(i, seq, func(b []byte, off int) []byte {
		b[off+100] ^= 1
		return b
	})
}

// edit changes the file with a message. The message begins at off.
func (n *nodes) edit(i int, seq uint64, change func(b []byte, off int) []byte) {
	n.t.Helper()
	paths, err := filepath.Glob(filepath.Join(n.copyOf(i).Dir, "msgs", "*.blk"))
	must(n.t, err)
	for _, path := range paths {
		b, err := os.ReadFile(path)
		must(n.t, err)
		for off := 0; off < len(b); off += int(binary.LittleEndian.Uint32(b[off:])) {
			if binary.LittleEndian.Uint64(b[off+4:]) == seq {
				must(n.t, os.WriteFile(path, change(b, off), 0o600))
				return
			}
		}
	}
	n.t.Fatalf("n%d has no message %d", i+1, seq)
}

// start has a node repair its store. It says when that is done, and answers the others from then
// on.
func (n *nodes) start(i int, policy string) (g *repair.Guard, done <-chan error) {
	n.t.Helper()
	g = repair.New(repair.Config{Name: fmt.Sprintf("n%d", i+1), DataDir: n.dirs[i], Policy: policy,
		ClusterSize: func() int { return len(n.dirs) }}, slog.New(slog.NewTextHandler(n.t.Output(), nil)))
	over := make(chan error, 1)
	go func() {
		whole, err := g.Repair(n.t.Context(), func() (*nats.Conn, func(), error) {
			nc, err := connect(n.hub)
			return nc, nc.Close, err
		})
		if err == nil && !whole {
			err = context.Canceled
		}
		if nc, dialed := connect(n.hub); err == nil && dialed == nil {
			_, err = nc.Subscribe(repair.Subject, g.Answer)
			context.AfterFunc(n.t.Context(), nc.Close)
		}
		over <- err
	}()
	return g, over
}

// repairAll starts all nodes together, and waits until each has repaired its store.
func (n *nodes) repairAll() {
	n.t.Helper()
	var started []<-chan error
	for i := range n.dirs {
		_, done := n.start(i, repair.PolicyRepair)
		started = append(started, done)
	}
	for _, done := range started {
		n.await(done)
	}
}

func (n *nodes) await(done <-chan error) {
	n.t.Helper()
	select {
	case err := <-done:
		must(n.t, err)
	case <-time.After(servertest.WaitTimeout):
		n.t.Fatal("the guard does not let the node start")
	}
}

// waits until the guard reports why the node does not start.
func (n *nodes) waits(g *repair.Guard, done <-chan error, why string) {
	n.t.Helper()
	if !servertest.Eventually(func() bool {
		select {
		case err := <-done:
			n.t.Fatalf("the node started: %v", err)
		default:
		}
		return strings.Contains(g.Reason(), why)
	}) {
		n.t.Fatalf("it says %q, want %q", g.Reason(), why)
	}
}

func (n *nodes) digest(i int) string {
	n.t.Helper()
	c, err := n.copyOf(i).Read(n.t.Context())
	must(n.t, err)
	if c.Corrupt() > 0 {
		n.t.Errorf("n%d: %+v", i+1, c.Damaged)
	}
	return c.Digest
}

// TestDifferentMessages damages each copy at another place. All three become whole again.
func TestDifferentMessages(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	want := n.digest(0)
	for i, seqs := range [][]uint64{{1, 57, 58, messages - 2}, {2, 59, 200}, {3, 201, messages - 1}} {
		for _, seq := range seqs {
			n.flip(i, seq)
		}
	}
	n.repairAll()
	for i := range n.dirs {
		if n.digest(i) != want {
			t.Errorf("n%d does not have everything", i+1)
		}
		if left, err := os.ReadDir(filepath.Join(n.dirs[i], "damaged")); err == nil {
			t.Errorf("n%d keeps %v", i+1, left)
		}
	}
}

// TestScaledStream damages a copy that says it is the only one, while another node has the stream too.
func TestScaledStream(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	want := n.digest(0)
	n.setReplicas(0, 1)
	n.flip(0, 57)
	_, other := n.start(1, repair.PolicyRepair)
	n.await(other)
	g, done := n.start(0, repair.PolicyRepair)
	n.await(done)
	if lost := g.Status().Lost; len(lost) > 0 || n.digest(0) != want {
		t.Errorf("n1 does not have everything, and reports %q", lost)
	}
}

// TestIndexAhead cuts the last message off a replica, as a power failure can. The server must then
// know that it lacks the message.
//
//workaround:test index-ahead
func TestIndexAhead(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.edit(0, messages, func(b []byte, off int) []byte { return b[:off] })
	_, done := n.start(0, repair.PolicyRepair)
	n.await(done)
	n.setReplicas(0, 1) // for a single server
	js := servertest.JetStream(t, dial(t, startServer(t, n.dirs[0])))
	s, err := js.Stream(t.Context(), stream)
	must(t, err)
	if last := s.CachedInfo().State.LastSeq; last != messages-1 {
		t.Errorf("the stream ends at %d, want %d", last, messages-1)
	}
}

// TestLostMessage damages the same message everywhere. The nodes keep all others, and report
// the loss until a person removes the directory.
func TestLostMessage(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	for i := range n.dirs {
		n.flip(i, 57)
	}
	n.flip(0, 300)
	first, one := n.start(0, repair.PolicyRepair)
	_, two := n.start(1, repair.PolicyRepair)
	n.waits(first, one, "1 of 2 other nodes answered")
	_, three := n.start(2, repair.PolicyRepair)
	for _, done := range []<-chan error{one, two, three} {
		n.await(done)
	}
	if a, b := n.digest(0), n.digest(2); a != b {
		t.Error("the copies differ")
	}
	c, err := n.copyOf(0).Read(t.Context())
	must(t, err)
	if c.Msgs != messages-1 {
		t.Errorf("%d messages are left", c.Msgs)
	}
	for range 2 {
		lost := first.Status().Lost
		if len(lost) != 1 || !strings.Contains(lost[0], "stream $G/S: message 57 is lost") {
			t.Errorf("the status lists %q", lost)
		}
		var done <-chan error
		first, done = n.start(0, repair.PolicyRepair)
		n.await(done)
	}
	must(t, os.RemoveAll(filepath.Join(n.dirs[0], "damaged")))
	first, done := n.start(0, repair.PolicyRepair)
	n.await(done)
	if s := first.Status(); len(s.Lost)+len(s.Repaired)+len(s.Damaged) > 0 {
		t.Errorf("the status still lists %+v", s)
	}
}

// TestPolicies: a person can have a node go on without those that are away, or not go on at all.
func TestPolicies(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.flip(0, 57)
	g, done := n.start(0, repair.PolicyHalt)
	n.waits(g, done, "--on-corruption=halt")
	g, done = n.start(0, repair.PolicyRepair)
	n.waits(g, done, "--on-corruption=salvage")
	g, done = n.start(0, repair.PolicySalvage)
	n.await(done)
	if len(g.Status().Lost) != 1 {
		t.Errorf("the status lists %+v", g.Status())
	}
	notes, err := filepath.Glob(filepath.Join(n.dirs[0], g.Status().Kept, "jetstream/*/streams/S/why.json"))
	if err != nil || len(notes) != 1 {
		t.Errorf("what the repair replaced is not in %q: %v", g.Status().Kept, err)
	}

	n = newNodes(t, jetstream.StreamConfig{}) // the guard that still waits would answer, and knows of no loss
	n.setReplicas(1, 1)
	n.flip(1, 57)
	g, done = n.start(1, repair.PolicyRepair)
	n.await(done) // there are no other copies
	if len(g.Status().Lost) != 1 {
		t.Errorf("one replica: the status lists %+v", g.Status())
	}
}

// TestDamagedEndOfLog: a node cannot know which entries it had at the damaged end of a Raft log. It
// takes no log that may lack one before it has heard of all.
func TestDamagedEndOfLog(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.makeLogs()
	n.flip(0, messages)
	n.endBefore(2, messages, nil) // it was away at that time
	_, behind := n.start(2, repair.PolicyRepair)
	n.await(behind)
	g, done := n.start(0, repair.PolicyRepair)
	n.waits(g, done, "1 of 2 other nodes answered")
	_, whole := n.start(1, repair.PolicyRepair)
	n.await(whole)
	n.await(done)
	if end, err := n.copyOf(0).End(t.Context()); err != nil || end.Index != messages {
		t.Errorf("the log ends at %+v: %v", end, err)
	}
}

// endBefore replaces the entries from seq on by tail, as after a crash.
func (n *nodes) endBefore(i int, seq uint64, tail []byte) {
	n.t.Helper()
	n.edit(i, seq, func(b []byte, off int) []byte { return append(b[:off], tail...) })
	must(n.t, os.Remove(filepath.Join(n.copyOf(i).Dir, "msgs", "index.db")))
}

// TestPowerFailureDuringSync: the ends of several logs are damaged. All nodes start, and the damaged ones
// have every entry that any node can read.
func TestPowerFailureDuringSync(t *testing.T) {
	t.Parallel()
	unwritten := make([]byte, 200)
	for name, tail := range map[string][]byte{"the third log is behind": nil, "the third log is damaged": unwritten} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNodes(t, jetstream.StreamConfig{})
			n.makeLogs()
			n.endBefore(0, messages-1, unwritten)
			n.endBefore(1, messages, unwritten)
			n.endBefore(2, messages-5, tail)
			n.repairAll()
			for i := range 2 {
				if end, err := n.copyOf(i).End(t.Context()); err != nil || end.Index != messages-1 {
					t.Errorf("the log of n%d ends at %+v, want %d: %v", i+1, end, messages-1, err)
				}
			}
		})
	}
}

// The damaged node remembers a cluster of three.
func TestMembersChangedMeanwhile(t *testing.T) {
	t.Parallel()
	for size, waits := range map[int]string{2: "", 4: "1 of 3 other nodes answered"} {
		n := newNodes(t, jetstream.StreamConfig{})
		n.makeLogs()
		n.flip(0, messages)
		ready := repair.New(repair.Config{Name: "n2", DataDir: n.dirs[1], Ready: func() bool { return true },
			ClusterSize: func() int { return size }}, slog.New(slog.DiscardHandler))
		_, err := dial(t, n.hub).Subscribe(repair.Subject, ready.Answer)
		must(t, err)
		if g, done := n.start(0, repair.PolicyRepair); waits != "" {
			n.waits(g, done, waits)
		} else {
			n.await(done)
		}
	}
}

// Two nodes have committed entries that the third lacks, and only the third has a whole log.
func TestShortLogIsNotAdopted(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.makeLogs()
	n.flip(0, messages-2)
	n.flip(1, messages-2)
	n.endBefore(2, messages-5, nil)
	_, behind := n.start(2, repair.PolicyRepair)
	n.await(behind)
	g, done := n.start(0, repair.PolicyRepair)
	other, otherDone := n.start(1, repair.PolicyRepair)
	n.waits(g, done, "the Raft log of n2 goes further than any whole one")
	n.waits(other, otherDone, "the Raft log of n1 goes further than any whole one")
}

// TestTornEntryAfterCompaction: each log has only the tombstone of a compaction, and then a torn entry.
func TestTornEntryAfterCompaction(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.makeLogs()
	for i := range n.dirs {
		msgs := filepath.Join(n.copyOf(i).Dir, "msgs")
		must(t, os.RemoveAll(msgs))
		must(t, os.Mkdir(msgs, 0o700))
		must(t, n.copyOf(i).Extend(t.Context(), messages, t.TempDir()))
		must(t, os.Truncate(filepath.Join(msgs, "1.blk"), 200))
	}
	n.repairAll()
	for i := range n.dirs {
		if found, err := n.copyOf(i).Audit(t.Context()); err != nil || len(found.Damaged) > 0 {
			t.Errorf("n%d: %+v, %v", i+1, found, err)
		}
	}
}

// TestLogOfDeletedStream: a node does not wait for a Raft log that no other node has. It keeps what is
// before the damage.
func TestLogOfDeletedStream(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	n.makeLogs()
	n.flip(0, 300)
	for i := 1; i <= 2; i++ {
		must(t, os.RemoveAll(n.copyOf(i).Dir))
		_, done := n.start(i, repair.PolicyRepair)
		n.await(done)
	}
	_, done := n.start(0, repair.PolicyRepair)
	n.await(done)
	if end, err := n.copyOf(0).End(t.Context()); err != nil || end.Index != 299 {
		t.Errorf("the log ends at %+v: %v", end, err)
	}
}

// TestMetadata: a pair of files that do not agree goes, and the server writes it anew.
func TestMetadata(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	want := n.digest(0)
	meta := filepath.Join(n.copyOf(0).Dir, "meta.inf")
	b, err := os.ReadFile(meta)
	must(t, err)
	must(t, os.WriteFile(meta, bytes.Replace(b, []byte(`"num_replicas":3`), []byte(`"num_replicas":1`), 1), 0o600))
	n.flip(0, 57) // its metadata say that there is no other copy
	g, done := n.start(0, repair.PolicyRepair)
	n.waits(g, done, "0 of 2 other nodes answered")
	_, other := n.start(1, repair.PolicyRepair)
	n.await(other)
	n.await(done)
	if _, err := os.Stat(meta); !os.IsNotExist(err) {
		t.Errorf("the metadata are still there: %v", err)
	}
	must(t, os.WriteFile(meta, b, 0o600))
	must(t, os.CopyFS(filepath.Join(n.dirs[0], "other"), os.DirFS(n.copyOf(1).Dir)))
	must(t, os.Rename(filepath.Join(n.dirs[0], "other", "meta.sum"), filepath.Join(filepath.Dir(meta), "meta.sum")))
	if n.digest(0) != want {
		t.Error("messages are missing")
	}
	_, done = n.start(0, repair.PolicyRepair)
	n.await(done)
}

func connect(s *server.Server) (*nats.Conn, error) {
	return servertest.Dial("", nats.InProcessServer(s))
}
