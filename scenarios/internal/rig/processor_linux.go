package rig

import (
	"time"

	"golang.org/x/sys/unix"
)

// ProcessorTime returns what a process has used since its start.
func ProcessorTime(pid int) (time.Duration, error) {
	// This is clock_getcpuclockid(3). The ticks of /proc are too coarse for an idle process.
	var used unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &used)
	return time.Duration(used.Nano()), err
}
