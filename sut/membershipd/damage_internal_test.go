package membershipd

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

const damagedMsgs = 600 // of 32 KiB: more than two blocks

func (c *inProcess) fillStream(name string) { c.fillStreamWith(name, damagedMsgs) }

// fillStreamWith makes a stream of three replicas in account CONTROL.
func (c *inProcess) fillStreamWith(name string, messages int) {
	c.t.Helper()
	js := NewPatientJetStream(c.t, c.nodes[0].running.Load().Control)
	ctx := c.t.Context()
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name},
		Replicas: 3}); err != nil {
		c.t.Fatal(err)
	}
	body := make([]byte, 32<<10)
	_, _ = rand.Read(body) // never fails
	for range messages {
		if _, err := js.Publish(ctx, name, body); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *inProcess) holds(i int, name string) uint64 {
	n := c.nodes[i].running.Load()
	if n == nil {
		return 0
	}
	account, err := n.server.NATS.JszAccount(&server.JSzOptions{Account: streams.AccountControl, Streams: true})
	if err != nil {
		return 0
	}
	for _, s := range account.Streams {
		if s.Name == name {
			return s.State.Msgs
		}
	}
	return 0
}

func flipInFirstBlock(t *testing.T, dataDir, account, stream string) {
	t.Helper()
	blocks, err := filepath.Glob(filepath.Join(dataDir, "jetstream", account, "streams", stream, "msgs", "*.blk"))
	if err != nil || len(blocks) < 2 {
		t.Fatalf("%d blocks: %v", len(blocks), err)
	}
	// by number
	path := slices.MinFunc(blocks, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	flipIn(t, path)
}

// flipIn writes in place. A running node would see a rewritten file as empty for a moment, which is other damage.
func flipIn(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err == nil {
		_, err = f.WriteAt([]byte{b[len(b)/3] ^ 1}, int64(len(b)/3))
	}
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedNodeIsRepaired holds that a node with a damaged stream waits for a whole copy, takes
// what it misses from there, and reports the repair. With --on-corruption=halt it waits for a
// person. With "ignore" it serves fewer messages than it had.
func TestDamagedNodeIsRepaired(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	c.fillStream("DMG")
	c.stop(1)
	flipInFirstBlock(t, c.confs[1].DataDir, streams.AccountControl, "DMG")
	c.stop(0)
	c.stop(2)
	c.start(1)
	untilTrue(t, "n2 waits for a whole copy", func() bool {
		return strings.Contains(strings.Join(c.nodes[1].evaluator.View().Reasons, "\n"), "CONTROL/DMG") &&
			len(c.nodes[1].status().Store.Damaged) > 0
	})
	if c.nodes[1].running.Load() != nil {
		t.Error("its server runs")
	}
	c.start(0)
	c.start(2)
	c.ready(0, 1, 2)
	untilTrue(t, "n2 has everything again", func() bool { return c.holds(1, "DMG") == damagedMsgs })
	s := c.nodes[1].status().Store
	if len(s.Repaired) != 1 || len(s.Rebuilt) != 1 || len(s.Damaged)+len(s.Lost) != 0 ||
		s.AuditedBytes < damagedMsgs*(32<<10) {
		t.Errorf("the status says %+v", s)
	}
	servertest.RetryUntil(t, "the audit trail has the repair", func(ctx context.Context) bool {
		m, err := (streams.Client{NC: c.nodes[0].running.Load().Control}).Last(ctx, streams.AuditStream,
			streams.AuditSubject("store"))
		var r control.AuditRecord
		return err == nil && m.Seq > 0 && json.Unmarshal(m.Data, &r) == nil && r.What == "store.repair" && r.Node == "n2" &&
			strings.Contains(r.Name, "DMG")
	})
	t.Logf("audited %d MiB in %.2f s", s.AuditedBytes>>20, s.AuditSeconds)

	c.stop(1)
	flipInFirstBlock(t, c.confs[1].DataDir, streams.AccountControl, "DMG")
	c.confs[1].OnCorruption = repair.PolicyHalt
	c.start(1)
	untilTrue(t, "n2 waits for a human", func() bool {
		return strings.Contains(strings.Join(c.nodes[1].evaluator.View().Reasons, "\n"), fmt.Sprintf("--on-corruption=%s",
			repair.PolicyHalt))
	})
	c.stop(1)
	c.confs[1].OnCorruption = repair.PolicyIgnore
	c.start(1)
	untilTrue(t, "n2 runs", func() bool { return c.nodes[1].running.Load() != nil && c.holds(1, "DMG") > 0 })
	if n := c.holds(1, "DMG"); n == damagedMsgs {
		t.Logf("the server kept all %d messages in spite of the damage: the audit is no longer needed", n)
	}
}

// TestStreamIsRecreatedWhileMetaLogIsDamaged holds that a node which takes over the log of the meta
// group drops its copy of a stream that was deleted meanwhile, and no other copy.
//
//workaround:test stream-superseded
func TestStreamIsRecreatedWhileMetaLogIsDamaged(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	c.fillStreamWith("AGAIN", 5)
	untilTrue(t, "n2 has the old messages", func() bool { return c.holds(1, "AGAIN") == 5 })
	c.stop(1)
	snapshots, err := filepath.Glob(filepath.Join(c.confs[1].DataDir, "jetstream/*/_js_/_meta_/snapshots/snap.*"))
	if err != nil || len(snapshots) == 0 {
		t.Fatalf("the meta group has no snapshot: %v", err)
	}
	flipIn(t, snapshots[0])
	c.ready(0, 2)
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	// No node answers the first request if n2 led the stream.
	servertest.RetryUntil(t, "the stream is deleted", func(ctx context.Context) bool {
		return errors.Is(js.DeleteStream(ctx, "AGAIN"), jetstream.ErrStreamNotFound)
	})
	c.fillStreamWith("AGAIN", 2)
	c.stop(0) // with snapshots in which the deletion does not show
	c.stop(2)
	c.startAll()
	untilTrue(t, "n2 has only the new messages", func() bool { return c.holds(1, "AGAIN") == 2 })
	moved, err := filepath.Glob(filepath.Join(c.confs[1].DataDir, "damaged/*/jetstream/*/streams/*"))
	if err != nil || len(moved) != 1 || filepath.Base(moved[0]) != "AGAIN" {
		t.Errorf("these streams were moved out of the store: %q (%v)", moved, err)
	}
}

// TestNoLossInADeletedStream damages copies that no other node has. Only that of the stream which still exists
// is a loss.
func TestNoLossInADeletedStream(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	c := newInProcess(t, nil)
	c.startAll()
	names := []string{"GONE", "AGAIN", "KEPT"}
	for _, name := range names {
		c.fillStreamWith(name, 5)
		untilTrue(t, "n2 has the messages", func() bool { return c.holds(1, name) == 5 })
	}
	c.stop(1)
	dir := func(node int, name string) string {
		return filepath.Join(c.confs[node].DataDir, "jetstream", streams.AccountControl, "streams", name)
	}
	for _, name := range names {
		flipIn(t, filepath.Join(dir(1, name), "msgs", "1.blk"))
	}
	c.ready(0, 2)
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	for _, name := range names[:2] {
		// No node answers the first request if n2 led the stream.
		servertest.RetryUntil(t, "the stream is deleted", func(ctx context.Context) bool {
			return errors.Is(js.DeleteStream(ctx, name), jetstream.ErrStreamNotFound)
		})
	}
	c.fillStreamWith("AGAIN", 1)
	for _, node := range []int{0, 2} { // the nodes answer from their files
		if err := os.Rename(dir(node, "KEPT"), filepath.Join(t.TempDir(), "KEPT")); err != nil {
			t.Fatal(err)
		}
	}
	c.start(1)
	untilTrue(t, "n2 keeps only what is lost", func() bool {
		kept, _ := filepath.Glob(filepath.Join(c.confs[1].DataDir, "damaged/*/jetstream/*/streams/*"))
		return len(kept) == 1 && len(c.nodes[1].status().Store.Lost) > 0
	})
	if lost := c.nodes[1].status().Store.Lost; len(lost) != 1 || !strings.Contains(lost[0], "CONTROL/KEPT: message 2") {
		t.Errorf("the status lists the losses %q", lost)
	}
}

// copyAtRest copies the data of a running node in a moment in which nothing changes it. The node writes
// about once a second, and half of such a change is nothing that a disk can have.
func copyAtRest(t *testing.T, to, from string) {
	t.Helper()
	files := func() string {
		var all strings.Builder
		err := filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := e.Info()
			if err == nil {
				_, _ = fmt.Fprintln(&all, path, info.Size(), info.ModTime().UnixNano()) // cannot fail
			}
			return err
		})
		if err != nil {
			return err.Error()
		}
		return all.String()
	}
	untilTrue(t, "the data is copied while nothing changes", func() bool {
		before := files()
		err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
		return err == nil && files() == before
	})
}

// TestDamageOnAllNodes damages the same stream on all nodes, far from its end, as a power failure of
// all can. Each node cuts the stream off there and replays its own Raft log, without waiting for the
// others.
func TestDamageOnAllNodes(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	const msgs = 400
	c := newInProcess(t, nil)
	c.startAll()
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	ctx := t.Context()
	// blocks of 32,000 bytes
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "CUT", Subjects: []string{"CUT"}, Replicas: 3,
		MaxBytes: 127_000}); err != nil {
		t.Fatal(err)
	}
	for range msgs {
		if _, err := js.Publish(ctx, "CUT", make([]byte, 200)); err != nil {
			t.Fatal(err)
		}
	}
	untilTrue(t, "all hold all", func() bool {
		return c.holds(0, "CUT") == msgs && c.holds(1, "CUT") == msgs && c.holds(2, "CUT") == msgs
	})
	images := make([]string, 3) // as the disks are now: a polite stop would write snapshots
	for i := range images {
		images[i] = filepath.Join(t.TempDir(), "image")
		copyAtRest(t, images[i], c.confs[i].DataDir)
		if err := os.Chmod(filepath.Join(images[i], "internal.nk"), 0o600); err != nil { // a copy can be read by all
			t.Fatal(err)
		}
	}
	var snapshots [3]uint64
	for i := range images {
		c.stop(i)
		c.confs[i].DataDir, snapshots[i] = images[i], snapshotted(t, images[i], streams.AccountControl+"/CUT")
		flip := filepath.Join(images[i], "jetstream", streams.AccountControl, "streams", "CUT", "msgs", "2.blk")
		b, err := os.ReadFile(flip)
		if err != nil {
			t.Fatal(err)
		}
		b[5_000+3_000*i] ^= 1
		if err := os.WriteFile(flip, b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c.startAll()
	untilTrue(t, "all hold all again", func() bool {
		return c.holds(0, "CUT") == msgs && c.holds(1, "CUT") == msgs && c.holds(2, "CUT") == msgs
	})
	for i, n := range c.nodes {
		s := n.status().Store
		if len(s.Repaired) != 1 || !strings.Contains(s.Repaired[0], "/CUT: ") || len(s.Damaged)+len(s.Lost) != 0 {
			t.Errorf("n%d: %+v", i+1, s)
		}
		kept, err := filepath.Glob(filepath.Join(images[i], "damaged", "*", "jetstream", streams.AccountControl, "streams",
			"CUT", "2.blk"))
		// A node whose snapshot covers the hole takes it from another one, and then need keep nothing.
		const inFirstBlock = 130
		if err != nil || len(kept) != 1 && snapshots[i] <= inFirstBlock {
			t.Errorf("n%d, with a snapshot at %d, kept the damaged block as %q: %v", i+1, snapshots[i], kept, err)
		}
	}
}

// snapshotted returns the last sequence of a stream in the snapshot of its Raft log, or 0.
func snapshotted(t *testing.T, dataDir, target string) uint64 {
	t.Helper()
	logs, err := store.RaftGroups(dataDir)
	i := slices.IndexFunc(logs, func(l store.Stream) bool { return l.Owner() == target })
	if err != nil || i < 0 {
		t.Fatalf("no Raft log belongs to %s: %v", target, err)
	}
	snap, err := logs[i].Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if snap.Name == "" {
		return 0
	}
	state, err := server.DecodeStreamState(snap.State())
	if err != nil {
		t.Fatal(err)
	}
	return state.LastSeq
}
