//go:build long

package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// logOf finds the Raft log of a stream.
func logOf(t *testing.T, root, stream string) store.Stream {
	t.Helper()
	groups, err := store.RaftGroups(root)
	must(t, err)
	i := slices.IndexFunc(groups, func(g store.Stream) bool { return g.Owner() == "$G/"+stream })
	if i < 0 {
		t.Fatalf("%s has no Raft log", stream)
	}
	return groups[i]
}

// TestRaftLogs damages an early block of a stream on all three nodes of a cluster. Each is cut
// there, and its own Raft log brings the rest back. Then logs are damaged, that of the cluster
// itself among them, and adopted from another node.
func TestRaftLogs(t *testing.T) {
	t.Parallel()
	const msgs = 500
	ctx := context.Background()
	all := cluster(t)
	s := all[0]
	s.ask("stream", func(ctx context.Context) error {
		_, err := s.js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "R", Subjects: []string{"R.>"}, Replicas: 3,
			MaxBytes: smallBlocks})
		return err
	})
	s.publish(msgs, func(i int) string { return fmt.Sprintf("R.%d", i%5) }, 150)
	want := agree(t, all, "R", msgs)
	restart := func(how syscall.Signal, between func(i int, root string)) {
		for _, n := range all {
			n.nc.Close()
			n.stop(how)
		}
		for i, n := range all {
			groups, err := store.RaftGroups(n.dir)
			must(t, err)
			for _, g := range groups {
				if ok, err := g.Linked(ctx); !ok || err != nil {
					t.Errorf("n%d: the log %s is not continuous: %v", i+1, g.Name, err)
				}
			}
			between(i, n.dir)
		}
		for _, n := range all {
			n.launch()
		}
		for _, n := range all {
			n.connect()
			n.healthy()
		}
		if got := agree(t, all, "R", msgs); got != want {
			t.Fatalf("got %+v, before it was %+v", got, want)
		}
	}
	restart(syscall.SIGKILL, func(i int, root string) {
		flip(t, blockPaths(t, streamDir(root, "R"))[1], int64(10_000+2_000*i), 0x40)
		r := findStream(t, root, "R")
		a, err := r.Audit(ctx)
		must(t, err)
		snap, err := logOf(t, root, "R").Snapshot()
		must(t, err)
		// a node that joined late has the snapshot of the empty stream, snap.TERM.INDEX
		if len(a.Holes) != 1 || a.Holes[0].After == 0 || a.Holes[0].After > msgs/2 ||
			snap.Name != "" && !strings.HasSuffix(snap.Name, ".1") {
			t.Fatalf("n%d: holes %+v, the log has the snapshot %q", i+1, a.Holes, snap.Name)
		}
		adoptCompacted(ctx, t, root)
		must(t, r.Cut(ctx, a.Holes[0], filepath.Join(t.TempDir(), "aside")))
		must(t, r.DropCaches())
		got := readCopy(t, root, "R") //nolint:contextcheck // tests only
		if got.Last != a.Holes[0].After || got.Corrupt() > 0 {
			t.Fatalf("n%d: after the cut it ends at %d: %+v", i+1, got.Last, got.Damaged)
		}
	})
	restart(syscall.SIGTERM, func(i int, root string) {
		if snap, err := logOf(t, root, "R").Snapshot(); err != nil || len(snap.State()) == 0 {
			t.Errorf("after a polite stop there is no snapshot: %v", err)
		}
		if i != 1 {
			return
		}
		groups, err := store.RaftGroups(root)
		must(t, err)
		if len(groups) < 2 {
			t.Fatalf("%d Raft logs", len(groups))
		}
		for _, g := range groups {
			adopt(t, g, all[0].dir)
		}
	})
}

// adopt takes the log of another node, with a crash in the middle of it.
func adopt(t *testing.T, g store.Stream, from string) {
	t.Helper()
	ctx := context.Background()
	groups, err := store.RaftGroups(from)
	must(t, err)
	other := groups[slices.IndexFunc(groups, func(o store.Stream) bool { return o.Name == g.Name })]
	snap, err := other.Snapshot()
	must(t, err)
	vote, err := os.ReadFile(filepath.Join(g.Dir, "tav.idx"))
	must(t, err)
	aside := filepath.Join(t.TempDir(), "aside", g.Name)
	must(t, g.Adopt(ctx, snap, other.Excerpt, aside))
	staged := filepath.Join(filepath.Dir(g.Dir), ".new."+g.Name)
	must(t, os.Rename(g.Dir, staged))
	must(t, store.Keys{}.FinishRepairs(from)) // another store
	must(t, store.Keys{}.FinishRepairs(filepath.Dir(filepath.Dir(filepath.Dir(filepath.Dir(g.Dir))))))
	if now, err := os.ReadFile(filepath.Join(g.Dir, "tav.idx")); err != nil || !slices.Equal(now, vote) {
		t.Errorf("%s forgot how it voted: %v", g.Name, err)
	}
	if _, err := os.Stat(filepath.Join(aside, "msgs")); err != nil {
		t.Errorf("the old log is not kept: %v", err)
	}
	have, err := g.End(ctx)
	must(t, err)
	if want, err := other.End(ctx); err != nil || have != want || have.Index == 0 {
		t.Errorf("%s ends at %+v, that of the other node at %+v: %v", g.Name, have, want, err)
	}
	gap := func(ctx context.Context, after, before uint64) (store.Excerpt, error) {
		x, err := other.Excerpt(ctx, after+1, before)
		return x, err
	}
	if err := g.Adopt(ctx, store.Snapshot{}, gap, aside+"2"); !errors.Is(err, store.ErrLog) {
		t.Errorf("a log without its beginning: %v", err)
	}
}

// adoptCompacted gives copies of a node the same log, with a snapshot just before its end.
func adoptCompacted(ctx context.Context, t *testing.T, root string) {
	t.Helper()
	other := logOf(t, root, "R")
	end, err := other.End(ctx)
	must(t, err)
	all, _, err := other.Count(ctx, 1, end.Index+1)
	must(t, err)
	for term, want := range map[uint64]uint64{end.Term: all, end.Term + 1: 1} { // the second is of another leader
		g := logOf(t, cloned(t, root), "R")
		snap := store.Snapshot{Name: fmt.Sprintf("snap.%d.%d", term, end.Index-1)}
		must(t, g.Adopt(ctx, snap, other.Excerpt, filepath.Join(t.TempDir(), "aside")))
		if kept, _, err := g.Count(ctx, 1, end.Index+1); err != nil || kept != want || all < 2 {
			t.Errorf("with %s the log has %d of %d entries, want %d: %v", snap.Name, kept, all, want, err)
		}
	}
}
