package store_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// mend fills every hole of the stream from the other copies, one after the other.
func mend(t *testing.T, root string, last uint64, others ...string) {
	t.Helper()
	s := findStream(t, root, damageStream)
	a, err := s.Audit(context.Background())
	must(t, err)
	for _, h := range a.Holes {
		if h.Before == 0 {
			h.Before = last + 1
		}
		for _, from := range others {
			err := s.Fill(context.Background(), h, findStream(t, from, damageStream).Excerpt,
				filepath.Join(t.TempDir(), "aside"))
			must(t, err)
		}
	}
	if len(a.Holes) > 0 {
		must(t, s.DropCaches())
	}
	if left := auditOf(t, root); len(left.Damaged) > 0 {
		t.Errorf("still damaged: %+v", left.Damaged)
	}
}

// TestFill breaks a stream in every way, and gets back what it had from another copy.
func TestFill(t *testing.T) {
	t.Parallel()
	for _, how := range stops {
		for _, compression := range []jetstream.StoreCompression{jetstream.NoCompression, jetstream.S2Compression} {
			t.Run(how.name+", compression "+compression.String(), func(t *testing.T) {
				root := damageStore(t, how.signal, compression)
				if how.dropIndex {
					must(t, os.Remove(filepath.Join(streamDir(root, damageStream), "msgs", "index.db")))
				}
				want := readCopy(t, root, damageStream)
				for _, c := range brokenBlocks {
					t.Run(c.name, func(t *testing.T) {
						dir := cloned(t, root)
						c.do(t, blockPaths(t, streamDir(dir, damageStream)))
						if len(auditOf(t, dir).Damaged) == 0 {
							t.Skip("no audit can tell this from a crash")
						}
						mend(t, dir, damageMsgs, root)
						if got := readCopy(t, dir, damageStream); got.Digest != want.Digest {
							t.Errorf("got %d messages, want %d", got.Msgs, want.Msgs)
						}
					})
				}
			})
		}
	}
}

// TestFillFromDamagedCopies gets all messages from copies of which none is whole, and the server
// agrees.
func TestFillFromDamagedCopies(t *testing.T) {
	t.Parallel()
	s := newServer(t, "")
	s.create(jetstream.StreamConfig{Name: damageStream, Subjects: []string{damageStream}, MaxBytes: smallBlocks})
	s.publish(damageMsgs, one(damageStream), damagePayload)
	want := s.messages(damageStream)
	s.stop(syscall.SIGKILL)
	copies := []string{s.dir, cloned(t, s.dir), cloned(t, s.dir)}
	for i, lost := range [][]uint64{{1, 300, 301, damageMsgs - 9}, {2, 302, 700}, {3, 303, damageMsgs - 8}} {
		for _, seq := range lost {
			path, _, off := blockOf(t, copies[2], seq) // damaged last
			flip(t, filepath.Join(streamDir(copies[i], damageStream), "msgs", filepath.Base(path)), off+50, 1)
		}
	}
	mend(t, copies[0], damageMsgs, copies[1:]...)
	s.start()
	sameMessages(t, s.messages(damageStream), want)
}

// TestMerge gets back a deleted message, unless the deletion is confirmed. It also gets one that only
// the other copy has.
func TestMerge(t *testing.T) {
	t.Parallel()
	const last = 10
	ctx := context.Background()
	s := newServer(t, "")
	s.create(jetstream.StreamConfig{Name: damageStream, Subjects: []string{damageStream}})
	s.publish(last-1, one(damageStream), damagePayload)
	s.stop(syscall.SIGTERM)
	earlier := cloned(t, s.dir)
	s.start()
	s.publish(1, one(damageStream), damagePayload)
	want := s.messages(damageStream)
	s.stop(syscall.SIGTERM)
	other := cloned(t, s.dir)
	must(t, os.RemoveAll(s.dir))
	must(t, os.Rename(earlier, s.dir))
	s.start()
	st, err := s.js.Stream(ctx, damageStream)
	must(t, err)
	must(t, errors.Join(st.DeleteMsg(ctx, 3), st.DeleteMsg(ctx, 5)))
	s.stop(syscall.SIGTERM)

	copied := findStream(t, s.dir, damageStream)
	confirmed := func(seq uint64) bool { return seq == 5 }
	must(t, copied.Merge(ctx, findStream(t, other, damageStream).Excerpt, last, confirmed, t.TempDir()))
	must(t, copied.DropCaches())
	s.start()
	sameMessages(t, s.messages(damageStream), slices.Delete(want, 4, 5))
}

// TestForgotten requires that a message counts as lost only if no newer one has replaced it.
func TestForgotten(t *testing.T) {
	t.Parallel()
	s := newServer(t, "")
	s.create(jetstream.StreamConfig{Name: "LATEST", Subjects: []string{"*"}, MaxMsgsPerSubject: 1})
	s.publish(2, func(i int) string { return []string{"replaced", "kept"}[i] }, 30)
	s.stop(syscall.SIGTERM)
	old, _ := store.Find(cloned(t, s.dir), "$G/LATEST", false)
	s.start()
	s.publish(1, one("replaced"), 30)
	s.stop(syscall.SIGTERM)
	other, _ := store.Find(s.dir, "$G/LATEST", false)
	lost, err := old.Forgotten(bg(t), func(uint64) bool { return true }, other.Excerpt, 2)
	if err != nil || lost != 1 {
		t.Errorf("%d messages are lost, want that of the subject \"kept\" (%v)", lost, err)
	}
}
