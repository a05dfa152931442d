// Package stall times out work that grows with the store, such as closing all streams. No fixed limit suits both
// three streams and three thousand, so the time counts from the last progress.
//
// Progress is a new low in the number of parts that are left. Parts that come and go make none, and so every wait ends.
package stall

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/await"
)

const lookEvery = 100 * time.Millisecond

// A Clock follows one wait. The zero value starts at its first use.
type Clock struct {
	least int
	since time.Time
}

// Stalled takes how many parts are left. It returns the time since the last progress.
func (c *Clock) Stalled(left int) time.Duration {
	if c.since.IsZero() || left < c.least {
		c.least, c.since = left, time.Now()
	}
	return time.Since(c.since)
}

// WithTimeout returns a context that ends when the work has stalled for limit. left runs in a goroutine of its own, so
// it may hang with the work.
func WithTimeout(ctx context.Context, limit time.Duration, left func() int) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit, cancel)
	go func() {
		defer timer.Stop()
		var clock Clock
		for again := true; again; again = await.Sleep(ctx, lookEvery) {
			timer.Reset(limit - clock.Stalled(left()))
		}
	}()
	return ctx, cancel
}

// Await reports whether done is closed before the work has stalled for limit.
//
//nolint:contextcheck // a node stops after its context has ended
func Await(done <-chan struct{}, limit time.Duration, left func() int) bool {
	ctx, cancel := WithTimeout(context.Background(), limit, left)
	defer cancel()
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}
