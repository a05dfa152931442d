package calls

import (
	"sync"
	"time"
)

// This file detects forward jumps of the wall clock (workaround DuplicateWindow). nats-server expires
// message IDs from the duplicate window by the wall clock. After a jump it would drop them early, and
// a leader would store each retried publish a second time. So expiry is suspended for a while after a
// jump.

const (
	// minClockJump is the change between two samples above which the clock counts as having jumped.
	minClockJump = time.Second
	// clockJumpGracePeriod is how long IDs are kept after a jump. It gives a node with a wrong clock time to
	// leave the cluster.
	clockJumpGracePeriod = 10 * time.Second
)

// clockJumpDetector compares the wall clock with the monotonic clock.
type clockJumpDetector struct {
	offset func() time.Duration // how far the wall clock has run ahead of the monotonic clock

	mu            sync.Mutex
	lastOffset    time.Duration // at the previous sample
	distrustUntil time.Time
}

func newClockJumpDetector() *clockJumpDetector {
	began := time.Now()
	return &clockJumpDetector{offset: func() time.Duration {
		now := time.Now()
		return now.Round(0).Sub(began.Round(0)) - now.Sub(began) // Round(0) strips the monotonic reading
	}}
}

// remainingGrace samples the clock, and returns how much longer message IDs must be kept, or 0.
func (j *clockJumpDetector) remainingGrace() time.Duration {
	j.mu.Lock()
	defer j.mu.Unlock()
	offset := j.offset()
	if offset-j.lastOffset > minClockJump {
		j.distrustUntil = time.Now().Add(clockJumpGracePeriod)
	}
	j.lastOffset = offset
	return max(time.Until(j.distrustUntil), 0)
}
