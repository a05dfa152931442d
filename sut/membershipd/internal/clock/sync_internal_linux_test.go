package clock

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/internal/synctrace"
)

func TestNotesAboutTheClockAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c := New(Config{DataDir: dir, Now: time.Now}, slog.New(slog.DiscardHandler))
		synctrace.Record(t, dir, func() error { return c.WriteNote("it is ahead") }).WantDurable()
		synctrace.Record(t, dir, c.ClearNote).WantDurable()
		synctrace.Record(t, dir, func() error {
			// store waits only briefly for its write, but the bubble waits for all of its goroutines.
			synctest.Test(t, func(*testing.T) { c.unconfirmed.store(time.Now()) })
			return nil
		}).WantDurable()
	})
}
