// Package await waits: for a time, for a condition, and for several functions at once.
package await

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Sleep waits for d. It returns false if the context ended first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return ctx.Err() == nil // both may have happened
	}
}

// Until calls done until it returns true, with a pause between two calls. It returns false if the
// context ended first.
func Until(ctx context.Context, pause time.Duration, done func() bool) bool {
	for !done() {
		if !Sleep(ctx, pause) {
			return false
		}
	}
	return true
}

// Retry calls try until it succeeds. It returns the last error if the context ended first.
//
// JetStream never answers a request that arrives during a leader change, so the first attempt has a short timeout. The
// timeout doubles each time it expires, so that a slow response eventually gets through too.
func Retry(ctx context.Context, try func(context.Context) error) (err error) {
	const pause, firstTimeout, longestTimeout = 25 * time.Millisecond, time.Second, 30 * time.Second
	timeout := firstTimeout
	Until(ctx, pause, func() bool {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		err = try(attempt)
		if attempt.Err() != nil {
			timeout = min(2*timeout, longestTimeout)
		}
		return err == nil
	})
	return err
}

// AtMost calls do, which may hang, and waits for it no longer than limit. It closes done when do
// has returned, also after the limit.
func AtMost(limit time.Duration, do func()) (done <-chan struct{}, inTime bool) {
	over := make(chan struct{})
	go func() {
		defer close(over)
		do()
	}()
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-over:
		return over, true
	case <-t.C:
		return over, false
	}
}

// Each calls f for 0 to n-1 at once, waits for all calls, and joins their errors.
func Each(n int, f func(i int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
