package repair_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// TestCrashRewritesTheLastBlock tells a write by the time of the file.
//
//workaround:unit kill-unsynced
func TestCrashRewritesTheLastBlock(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	end, then := n.lastBlock(0), time.Now().Add(-time.Hour).Truncate(time.Second)
	for _, crashed := range []bool{true, false} {
		must(t, os.Chtimes(end, then, then))
		g, done := n.start(0, repair.PolicyRepair)
		n.await(done)
		info, err := os.Stat(end)
		must(t, err)
		if written := !info.ModTime().Equal(then); written != crashed {
			t.Errorf("crashed: %t, written again: %t", crashed, written)
		}
		g.Close()
		must(t, g.NoteCleanStop())
	}
}

// TestReturnedMessageExpiresAgain takes back the removal of a message, but not the server's list of TTLs.
//
//workaround:test ttl-forgotten
func TestReturnedMessageExpiresAgain(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{AllowMsgTTL: true})
	n.setReplicas(0, 1)
	ctx := t.Context()
	expire := func(first func(jetstream.JetStream)) {
		srv := startServer(t, n.dirs[0])
		js := servertest.JetStream(t, dial(t, srv))
		first(js)
		servertest.WaitUntil(t, "the message expires", func() bool {
			s, err := js.Stream(ctx, stream)
			return err == nil && s.CachedInfo().State.Msgs == messages
		})
		srv.Shutdown()
		srv.WaitForShutdown()
	}
	end := n.lastBlock(0)
	var before []byte
	expire(func(js jetstream.JetStream) {
		_, err := js.Publish(ctx, stream, nil, jetstream.WithMsgTTL(time.Second))
		must(t, err)
		before, err = os.ReadFile(end)
		must(t, err)
	})
	must(t, os.WriteFile(end, before, 0o600))
	must(t, os.Remove(filepath.Join(filepath.Dir(end), "index.db")))
	n.repairAll()
	expire(func(jetstream.JetStream) {})
}

func (n *nodes) lastBlock(i int) string {
	numbers, err := n.copyOf(i).BlockNumbers()
	must(n.t, err)
	return n.copyOf(i).Block(slices.Max(numbers)).Path
}

// TestUnsyncedStopIsNotClean puts a directory in the place of a last block, so that its sync fails.
func TestUnsyncedStopIsNotClean(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{AllowMsgTTL: true})
	g, done := n.start(0, repair.PolicyRepair)
	n.await(done)
	g.Close()
	end := n.lastBlock(0)
	must(t, os.Remove(end))
	must(t, os.Symlink(filepath.Dir(end), end))
	if err := g.NoteCleanStop(); err == nil {
		t.Error("the stop counts as clean")
	}
	if _, err := os.Stat(filepath.Join(n.dirs[0], "clean-stop.json")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the note of a clean stop: %v, want none", err)
	}
}
