package servertest

import (
	"context"
	"testing"
	"time"
)

// Patience is the timeout for anything that a test expects to happen. Only a failing test waits this long.
const Patience = 2 * time.Minute

const (
	firstPause, longestPause     = time.Millisecond, 25 * time.Millisecond // between polls
	firstAttempt, longestAttempt = time.Second, Patience / 4               // timeouts of one attempt in Ask
)

// Context returns a context that ends after [Patience], or when the test ends.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	t.Cleanup(cancel)
	return ctx
}

// Eventually polls done, and reports whether it came true within [Patience].
func Eventually(done func() bool) bool {
	began := time.Now()
	for pause := firstPause; !done(); pause = min(2*pause, longestPause) {
		if time.Since(began) > Patience {
			return false
		}
		<-time.After(pause)
	}
	return true
}

// Until polls done, and fails the test unless it returns true within [Patience].
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !Eventually(done) {
		t.Fatalf("timed out after %v waiting until %s", Patience, what)
	}
}

// Ask is [Until] for requests that are safe to retry. JetStream never answers a request that arrives during a leader
// change, so the first attempt has a short timeout. The timeout doubles each time it expires, so that a slow response
// eventually gets through too.
func Ask(t testing.TB, what string, done func(context.Context) bool) {
	t.Helper()
	timeout := firstAttempt
	Until(t, what, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		ok := done(ctx)
		if ctx.Err() != nil {
			timeout = min(2*timeout, longestAttempt)
		}
		return ok
	})
}
