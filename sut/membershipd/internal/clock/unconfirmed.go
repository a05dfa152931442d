package clock

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/durable"
)

// unconfirmedFile is in the data directory.
const unconfirmedFile = "clock-unconfirmed"

// unconfirmed is the latest time that this node's clock has shown since it jumped ahead, until another
// node agrees with the clock. If that time lies in the future, the clock was wrong. An isolated node
// has no other way to learn that. A file keeps the time across restarts.
type unconfirmed struct {
	path string
	log  *slog.Logger

	mu     sync.Mutex
	latest time.Time // zero while the clock is confirmed
}

func loadUnconfirmed(path string, log *slog.Logger) *unconfirmed {
	u := &unconfirmed{path: path, log: log}
	text, err := os.ReadFile(path)
	if err == nil {
		err = u.latest.UnmarshalText(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Error("cannot read whether this node's clock was ahead", "file", path, "why", err)
	}
	return u
}

// after reports whether the clock has shown a time well after t.
func (u *unconfirmed) after(t time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.latest.Sub(t) > Tolerance
}

// add records that the clock shows t, which may be wrong.
func (u *unconfirmed) add(t time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if t.After(u.latest) {
		u.store(t)
	}
}

// atMost lowers the time to a limit, and returns it.
func (u *unconfirmed) atMost(limit time.Time) time.Time {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.latest.After(limit) {
		u.store(limit)
	}
	return u.latest
}

// compared records whether another node agreed when the clock showed t.
func (u *unconfirmed) compared(t time.Time, agreed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case u.latest.IsZero() || u.latest.Sub(t) > Tolerance:
	case agreed:
		u.store(time.Time{})
	default:
		u.store(t)
	}
}

func (u *unconfirmed) clear() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.store(time.Time{})
}

// store gives up if the disk hangs.
func (u *unconfirmed) store(t time.Time) {
	u.latest = t.Round(0) // or comparisons would use monotonic time
	await.AtMost(noteWithin, func() {
		if err := durable.Replace(u.path, []byte(t.UTC().Format(time.RFC3339))); err != nil {
			u.log.Error("cannot record whether this node's clock is ahead", "file", u.path, "why", err)
		}
	})
}
