//go:build !unix

package bench

import "time"

var started = time.Now()

// cpuTime approximates this process's CPU time by the elapsed time, since one exploration worker keeps about one
// CPU busy.
func cpuTime() time.Duration { return time.Since(started) }
