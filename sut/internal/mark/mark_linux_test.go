package mark_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestAMarkIsSyncedOnRequest(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "msgs"), 0o700); err != nil {
			t.Fatal(err)
		}
		synctrace.Record(t, dir, func() error { return mark.Mark{Block: 1}.Write(dir, true) }).
			WantOrder("write msgs/mark.db", "sync msgs/mark.db")
	})
}
