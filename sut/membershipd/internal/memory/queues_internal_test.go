package memory

import (
	"math"
	"testing"
)

func TestStreamQueueFollowsTheMemory(t *testing.T) {
	for _, c := range []struct {
		available, bytes int64
		msgs             int
	}{
		{256 << 20, 128 << 20, 100_000}, // never below nats-server's default
		{8 << 30, 512 << 20, 400_000},
		{math.MaxInt64, 1 << 30, 800_000},
	} {
		if bytes, msgs := StreamQueueLimits(c.available); bytes != c.bytes || msgs != c.msgs {
			t.Errorf("with %d bytes of memory, the queue takes %d bytes and %d messages", c.available, bytes, msgs)
		}
	}
}
