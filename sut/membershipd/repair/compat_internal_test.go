package repair

import (
	"log/slog"
	"os"
	"testing"
	"time"
)

func TestStoredCleanStopOpens(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../testdata/f3fc52bb/notes")); err != nil {
		t.Fatal(err)
	}
	g := New(Config{DataDir: dir}, slog.New(slog.DiscardHandler))
	stopped, err := g.takeCleanStop()
	pass := g.Status().Scrub.LastPass.Format(time.RFC3339)
	if err != nil || stopped.IsZero() || pass != "2026-12-31T11:11:05Z" {
		t.Errorf("stopped at %v, after a scrub at %s: %v", stopped, pass, err)
	}
}
