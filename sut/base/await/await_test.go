package await_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

func TestUntil(t *testing.T) {
	calls := 0
	if !await.Until(t.Context(), time.Millisecond, func() bool { calls++; return calls == 3 }) || calls != 3 {
		t.Errorf("the condition was called %d times, want 3", calls)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 { // both the timer and the context are ready
		if await.Sleep(ended, 0) {
			t.Fatal("Sleep returned true after the end of the context")
		}
	}
	if await.Until(ended, time.Millisecond, func() bool { return false }) {
		t.Error("Until returned true for a condition that never held")
	}
}

func TestRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		attempts := 0
		err := await.Retry(ctx, func(ctx context.Context) error {
			attempts++
			await.Sleep(ctx, 5*time.Second)
			return ctx.Err()
		})
		if err != nil || attempts != 4 {
			t.Errorf("a response that takes 5 s: %v after %d attempts, want success after 4", err, attempts)
		}
		refused := errors.New("refused")
		if err := await.Retry(ctx, func(context.Context) error { return refused }); !errors.Is(err, refused) {
			t.Errorf("got %v, want the last attempt's error", err)
		}
	})
}
