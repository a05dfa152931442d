package seam

import (
	"testing"
	"time"
)

// The linker does not fail if nats-server has no variable of that name: it would then be zero here.
func TestShortenSourceWait(t *testing.T) {
	if srcConsumerWaitTime != 30*time.Second {
		t.Errorf("nats-server waits %v for an origin, or no longer has this setting", srcConsumerWaitTime)
	}
	ShortenSourceWait()
	if srcConsumerWaitTime != sourceWait {
		t.Errorf("it still waits %v", srcConsumerWaitTime)
	}
}
