package repair_test

import (
	"context"
	"encoding/binary"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// laggingThird returns nodes of which n3 lacks the last entry of a Raft log. It answers already.
func laggingThird(t *testing.T) *nodes {
	t.Helper()
	n := newNodes(t, jetstream.StreamConfig{})
	n.makeLogs()
	n.edit(2, messages, func(b []byte, off int) []byte { return b[:off] })
	must(t, os.Remove(filepath.Join(n.copyOf(2).Dir, "msgs", "index.db")))
	_, done := n.start(2, repair.PolicyIgnore)
	n.await(done)
	members := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, 3), 3)
	members = append(members, store.PeerID("n1")+store.PeerID("n2")+store.PeerID("n3")...)
	meta := filepath.Join(filepath.Dir(n.copyOf(2).Dir), "_meta_")
	must(t, os.Mkdir(meta, 0o700))
	must(t, os.WriteFile(filepath.Join(meta, "peers.idx"), members, 0o600))
	return n
}

func (n *nodes) startEmpty(name, policy string) (*repair.Guard, <-chan error) {
	n.t.Helper()
	g := repair.New(repair.Config{Name: name, DataDir: n.t.TempDir(), Policy: policy,
		ClusterSize: func() int { return len(n.dirs) }}, slog.New(slog.DiscardHandler))
	nc, done := dial(n.t, n.hub), make(chan error, 1)
	go func() {
		_, err := g.WaitUntilReplicated(n.t.Context(), func() (*nats.Conn, func(), error) { return nc, nc.Close, nil })
		done <- err
	}()
	return g, done
}

// TestLostDisk: n1 may have acknowledged the entry that only n2 has now.
func TestLostDisk(t *testing.T) {
	t.Parallel()
	n := laggingThird(t)
	g, done := n.startEmpty("n1", repair.PolicyRepair)
	n.waits(g, done, "1 of 2 other nodes answered")
	_, second := n.start(1, repair.PolicyIgnore)
	n.await(second)
	n.waits(g, done, "n3 has not caught up in the Raft group S")

	whole, err := filepath.Glob(filepath.Join(n.copyOf(1).Dir, "msgs", "*.blk"))
	must(t, err)
	for _, block := range whole {
		b, err := os.ReadFile(block)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(n.copyOf(2).Dir, "msgs", filepath.Base(block)), b, 0o600))
	}
	n.await(done)
}

func TestEmptyDiskThatDoesNotWait(t *testing.T) {
	t.Parallel()
	n := laggingThird(t)
	_, newMember := n.startEmpty("n4", repair.PolicyRepair)
	n.await(newMember)
	_, salvage := n.startEmpty("n1", repair.PolicySalvage)
	n.await(salvage)
}

func TestAnEmptyDiskWaitsForAsLongAsANodeIsSilent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		hub := servertest.Start(t, &server.Options{DontListen: true})
		nc := servertest.Connect(t, hub)
		g := repair.New(repair.Config{Name: "n1", DataDir: dir, Policy: repair.PolicyRepair,
			ClusterSize: func() int { return 3 }}, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		started, err := g.WaitUntilReplicated(ctx, func() (*nats.Conn, func(), error) { return nc, nc.Close, nil })
		if started || err != nil {
			t.Errorf("the wait returns %v, %v although no other node has answered", started, err)
		}
	})
}
