package clock

import (
	"log/slog"
	"testing"
	"time"
)

func TestStoredNotesOpen(t *testing.T) {
	for _, release := range []string{"f3fc52bb", "cb3bef2b"} {
		shown := time.Date(2027, 1, 2, 12, 0, 0, 0, time.UTC)
		c := New(Config{DataDir: "../../testdata/" + release + "/notes", Now: func() time.Time { return shown }},
			slog.New(slog.DiscardHandler))
		if wrong := must(c.WasWrong()); !wrong || !c.unconfirmed.latest.Equal(shown) || !c.horizon.latest.Equal(shown) {
			t.Errorf("%s: wrong %t, unconfirmed %v, horizon %v", release, wrong, c.unconfirmed.latest, c.horizon.latest)
		}
	}
}
