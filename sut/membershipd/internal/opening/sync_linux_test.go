package opening_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/internal/opening"
)

func TestRewrittenFilesAreSynced(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "1.blk"), []byte("message"), 0o600); err != nil {
			t.Fatal(err)
		}
		synctrace.Record(t, dir, func() error { return opening.RewriteChanged(dir, time.Time{}) }).WantDurable()
	})
}
