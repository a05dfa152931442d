package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// CountersOf is [ReadCounters] for a process that the caller can see.
func CountersOf(pid int) (Counters, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Counters{}, fmt.Errorf("find process %d: %w", pid, err)
	}
	io, err := p.IO()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel can be built without that file
		return Counters{}, fmt.Errorf("count the system calls of process %d: %w", pid, err)
	}
	status, err := p.NewStatus()
	if err != nil {
		return Counters{}, fmt.Errorf("read the memory of process %d: %w", pid, err)
	}
	// This is clock_getcpuclockid(3). The ticks of /proc are too coarse.
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil {
		return Counters{}, fmt.Errorf("read the processor time of process %d: %w", pid, err)
	}
	return Counters{Processor: time.Duration(used.Nano()), Syscalls: io.SyscR + io.SyscW, Written: io.WChar,
		Read: io.RChar, PeakRSS: status.VmHWM}, nil
}
