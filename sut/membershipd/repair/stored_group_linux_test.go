package repair_test

import (
	"os"
	"testing"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/store"
)

// The release was killed before the sync of a group, which replaces seven of a bucket's eight values.
func TestStoredGroupOpens(t *testing.T) {
	t.Parallel()
	const firstUnsyncedSector = 37 * 512
	for unwritten, last := range map[int]uint64{0: 16, 512: 9} {
		n := &nodes{t: t, dirs: [3]string{t.TempDir()}}
		must(t, os.CopyFS(n.dirs[0], os.DirFS("testdata/531ec4e2/grouping")))
		s, _ := store.Find(n.dirs[0], "BUS/KV_conf", false)
		block, err := os.ReadFile(s.Block(1).Path)
		must(t, err)
		clear(block[firstUnsyncedSector:][:unwritten])
		must(t, os.WriteFile(s.Block(1).Path, block, 0o600))
		g, _ := n.alone(0)
		c, err := s.Read(t.Context())
		must(t, err)
		if lost := g.Status().Lost; len(lost) > 0 || c.Msgs != 8 || c.Last != last {
			t.Errorf("without %d bytes, %d values up to sequence %d are left: %q", unwritten, c.Msgs, c.Last, lost)
		}
	}
}

// TestStoredGroupingNoteOpens uses a bucket whose node was killed after it had synced five messages, and written a
// group of four more. Only the position in the grouping note tells whether a zeroed sector is a torn group, which the
// start cuts off, or damage to an acknowledged message, which the start must report.
func TestStoredGroupingNoteOpens(t *testing.T) {
	t.Parallel()
	const sector, recordSize = 512, 1241
	for name, c := range map[string]struct {
		damaged    int // the sequence of the message that loses a sector, or 0
		msgs, last uint64
		lost       bool
	}{
		"intact":                {msgs: 9, last: 9},
		"torn group":            {damaged: 6, msgs: 5, last: 5},
		"damage before a group": {damaged: 5, msgs: 8, last: 9, lost: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := &nodes{t: t, dirs: [3]string{t.TempDir()}}
			must(t, os.CopyFS(n.dirs[0], os.DirFS("testdata/77cd8d2a/grouping")))
			s, _ := store.Find(n.dirs[0], "BUS/KV_conf", false)
			synced, err := mark.ReadGroupCommitPos(s.Dir)
			must(t, err)
			if want := (mark.Position{Block: 1, Offset: 5 * recordSize}); synced != want {
				t.Errorf("the note has the position %+v, want %+v", synced, want)
			}
			if c.damaged > 0 {
				block, err := os.ReadFile(s.Block(1).Path)
				must(t, err)
				start := (c.damaged - 1) * recordSize
				clear(block[start-start%sector+sector:][:sector])
				must(t, os.WriteFile(s.Block(1).Path, block, 0o600))
			}
			g, _ := n.alone(0)
			got, err := s.Read(t.Context())
			must(t, err)
			if lost := g.Status().Lost; len(lost) > 0 != c.lost || got.Msgs != c.msgs || got.Last != c.last {
				t.Errorf("%d messages up to sequence %d are left, with the losses %q; want %+v", got.Msgs, got.Last, lost, c)
			}
		})
	}
}
