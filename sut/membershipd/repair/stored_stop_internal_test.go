package repair

import (
	"log/slog"
	"os"
	"testing"
	"time"
)

func TestStoredCleanStopOpens(t *testing.T) {
	for release, want := range map[string]string{"f3fc52bb": "2026-12-31T11:11:05Z", "cb3bef2b": "2027-01-01T16:42:31Z"} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS("../testdata/"+release+"/notes")); err != nil {
			t.Fatal(err)
		}
		g := New(Config{DataDir: dir}, slog.New(slog.DiscardHandler))
		stopped, err := g.takeCleanStop()
		pass := g.Status().Scrub.LastPass.Format(time.RFC3339)
		if err != nil || stopped.IsZero() || pass != want {
			t.Errorf("%s: stopped at %v, after a scrub at %s: %v", release, stopped, pass, err)
		}
	}
}
