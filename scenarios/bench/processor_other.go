//go:build !unix

package bench

import "time"

var started = time.Now()

// processorTime is the real time here. One worker keeps about one processor busy.
func processorTime() time.Duration { return time.Since(started) }
