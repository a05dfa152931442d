package membershipd

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/calls"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// TestStoredNotesOpen has one of each note that a release left in data directories. Packages clock, repair
// and replay read the rest of them.
func TestStoredNotesOpen(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"f3fc52bb", "cb3bef2b"} {
		t.Run(release, func(t *testing.T) { checkStoredNotes(t, "testdata/"+release+"/notes") })
	}
}

func checkStoredNotes(t *testing.T, notes string) {
	d, _, err := unstarted(t, func(*Config) {})
	if err != nil {
		t.Fatal(err)
	}
	dir, log := d.cfg.DataDir, slog.New(slog.DiscardHandler)
	half := filepath.Join(dir, "jetstream/BUS/streams/HALF")
	if err := errors.Join(os.CopyFS(dir, os.DirFS(notes)), os.MkdirAll(half, 0o700)); err != nil {
		t.Fatal(err)
	}
	if o, err := readOwner(dir); o.Name != "n3" || o.Cluster != "unibus" {
		t.Errorf("node.json: %+v, %v", o, err)
	}
	if removed, err := leave.WasRemoved(dir); !removed {
		t.Errorf("removed.json has no effect: %v", err)
	}
	if err := d.store.rewriteAfterFailure(t.Context()); err != nil || !pathMissing(filepath.Join(dir, "server-failed")) {
		t.Errorf("server-failed has no effect: %v", err)
	}
	if err := calls.DropUnfinishedRestores(dir, "BUS", log); err != nil || !pathMissing(half) {
		t.Errorf("the mark of an unfinished restore has no effect: %v", err)
	}
	if _, err := api.LoadSeed(filepath.Join(dir, "deleted-after-its-import"), dir, log); err != nil {
		t.Errorf("seed.json has no effect: %v", err)
	}
	if (store.Keys{Key: "the key of this sample, which protects nothing"}).MustConvert(dir) {
		t.Error("key-check.json does not confirm its key")
	}
	guard := repair.New(repair.Config{DataDir: dir, Policy: d.cfg.OnCorruption, ClusterSize: func() int { return 3 }}, log)
	_, err = guard.Repair(t.Context(), nil)
	if lost := guard.Status().Lost; err != nil || !strings.Contains(fmt.Sprint(lost), "BUS/ONE: message 5 is lost") {
		t.Errorf("why.json: %q, %v", lost, err)
	}
}
