package diskprobe

import (
	"log/slog"
	"testing"

	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestEachAttemptIsSynced(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		p := New(dir, slog.New(slog.DiscardHandler))
		synctrace.Record(t, dir, func() error {
			p.attempt()
			return nil
		}).WantOrder("write "+File, "sync "+File)
	})
}
