package servertest

import (
	"context"
	"testing"
	"time"
)

// Patience limits each wait for something that must happen. Only a test that fails waits so long.
const Patience = 2 * time.Minute

const (
	firstPause, longestPause     = time.Millisecond, 25 * time.Millisecond // between two polls
	firstAttempt, longestAttempt = time.Second, Patience / 4               // for a request that may get lost
)

// Context ends after [Patience], or with the test.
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

// Until polls done, and ends the test unless it comes true.
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !Eventually(done) {
		t.Fatalf("waited %v in vain until %s", Patience, what)
	}
}

// Ask is [Until] for requests that are safe to repeat. JetStream never answers one that arrives between two leaders,
// so the first attempt is short. Each timeout doubles the limit, so a slow answer arrives too.
func Ask(t testing.TB, what string, done func(context.Context) bool) {
	t.Helper()
	limit := firstAttempt
	Until(t, what, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		ok := done(ctx)
		if ctx.Err() != nil {
			limit = min(2*limit, longestAttempt)
		}
		return ok
	})
}
