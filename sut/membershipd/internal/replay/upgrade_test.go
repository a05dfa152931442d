package replay_test

import (
	"os"
	"slices"
	"testing"
)

// TestStoredEmptiedBlockStaysEmpty opens a store that release 0.7.0 has stopped cleanly. Its second block still has
// the records of the purged messages 7 and 8, and only the index knows that they are gone.
func TestStoredEmptiedBlockStaysEmpty(t *testing.T) {
	t.Parallel()
	want := []uint64{1, 10, 11, 12}
	upgraded := killedDisk(t.TempDir())
	must(t, os.CopyFS(upgraded.dir()+"/jetstream/$G", os.DirFS("testdata/77cd8d2a/emptied-block")))
	n := startNode(t, upgraded.dir(), nodeSettings{daemon: true})
	if got := sequences(n.store); !slices.Equal(got, want) {
		t.Fatalf("after the upgrade the stream has %d, want %d", got, want)
	}
	_, _, err := n.store.StoreMsg("S.other", nil, nil, 0) // the index is outdated now
	must(t, err)
	n = startNode(t, upgraded.crash(t, 0).dir(), nodeSettings{daemon: true})
	if got, want := sequences(n.store), append(want, 13); !slices.Equal(got, want) {
		t.Errorf("after a kill the stream has %d, want %d", got, want)
	}
}
