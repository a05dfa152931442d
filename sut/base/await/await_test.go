package await_test

import (
	"context"
	"testing"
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
