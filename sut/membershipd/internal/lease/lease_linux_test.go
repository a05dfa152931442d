package lease_test

import (
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/lease"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOpenWaitsForTheCheck(t *testing.T) {
	var set lease.Set
	var checkStarted atomic.Bool
	path := filepath.Join(t.TempDir(), "1.blk")
	must(t, os.WriteFile(path, []byte("abc"), 0o600))
	must(t, set.Hold(path, func() bool { return !checkStarted.Swap(true) }))

	own, err := set.Open(path)
	must(t, err)
	must(t, own.Close())
	if checkStarted.Load() || set.Bytes() != 3 {
		t.Fatal("the set's own Open has ended the lease")
	}

	other, err := os.Open(path)
	must(t, err)
	if !checkStarted.Load() || set.Holds(path) {
		t.Error("the file was opened before its check had passed")
	}
	if set.Hold(path, nil) == nil {
		t.Error("a file that is open counts as held")
	}
	must(t, other.Close())
}
