// Package stall provides timeouts for work whose duration grows with the store, such as closing all streams. No fixed
// timeout suits both three streams and three thousand, so the timeout counts from the last progress.
//
// The caller reports how many parts of the work are left, and only a new minimum counts as progress. A count that goes
// up and down therefore cannot extend a wait forever.
package stall

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

const pollInterval = 100 * time.Millisecond

// A Clock measures the time since the last progress. The zero value starts at the first call of Stalled.
type Clock struct {
	minLeft        int
	lastProgressAt time.Time
}

// Stalled records how many parts are left, and returns the time since the last progress.
func (c *Clock) Stalled(left int) time.Duration {
	if c.lastProgressAt.IsZero() || left < c.minLeft {
		c.minLeft, c.lastProgressAt = left, time.Now()
	}
	return time.Since(c.lastProgressAt)
}

// WithTimeout returns a context that is canceled when the work has made no progress for limit. left returns the number
// of parts left. It is polled in a separate goroutine, so the timeout fires even if left blocks.
func WithTimeout(ctx context.Context, limit time.Duration, left func() int) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit, cancel)
	go func() {
		defer timer.Stop()
		var clock Clock
		for again := true; again; again = await.Sleep(ctx, pollInterval) {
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
