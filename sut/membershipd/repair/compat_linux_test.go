package repair_test

import (
	"os"
	"testing"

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
