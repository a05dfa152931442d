package servertest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// WaitTimeout is the timeout for anything that a test expects to happen. Only a failing test waits this long.
const WaitTimeout = 2 * time.Minute

const firstPause, longestPause = time.Millisecond, 25 * time.Millisecond // between polls

// Context returns a context that ends after [WaitTimeout], or when the test ends.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), WaitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// Eventually polls done, and reports whether it came true within [WaitTimeout].
func Eventually(done func() bool) bool {
	began := time.Now()
	for pause := firstPause; !done(); pause = min(2*pause, longestPause) {
		if time.Since(began) > WaitTimeout {
			return false
		}
		<-time.After(pause)
	}
	return true
}

// WaitUntil polls done, and fails the test unless it returns true within [WaitTimeout].
func WaitUntil(t testing.TB, what string, done func() bool) {
	t.Helper()
	if !Eventually(done) {
		t.Fatalf("timed out after %v waiting until %s", WaitTimeout, what)
	}
}

// RetryUntil is [WaitUntil] for requests that are safe to retry. Each attempt has a timeout, as in [await.Retry].
func RetryUntil(t testing.TB, what string, done func(context.Context) bool) {
	t.Helper()
	err := await.Retry(Context(t), func(ctx context.Context) error {
		if !done(ctx) {
			return fmt.Errorf("timed out after %v waiting until %s", WaitTimeout, what)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
