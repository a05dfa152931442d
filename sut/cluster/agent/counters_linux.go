package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// CountersOf returns the resource counters of a process in the caller's PID namespace. See [ReadCounters].
func CountersOf(pid int) (Counters, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Counters{}, fmt.Errorf("find process %d: %w", pid, err)
	}
	io, err := p.IO()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel can be built without /proc/PID/io
		return Counters{}, fmt.Errorf("count the system calls of process %d: %w", pid, err)
	}
	status, err := p.NewStatus()
	if err != nil {
		return Counters{}, fmt.Errorf("read the memory of process %d: %w", pid, err)
	}
	// Read the process's CPU-time clock, because the ticks in /proc are too coarse. The clock ID is computed as in
	// clock_getcpuclockid(3).
	const cpuClockSched = 2 // the kernel's CPUCLOCK_SCHED
	clockID := int32(^pid<<3 | cpuClockSched)
	var cpuTime unix.Timespec
	if err := unix.ClockGettime(clockID, &cpuTime); err != nil {
		return Counters{}, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return Counters{Processor: time.Duration(cpuTime.Nano()), Syscalls: io.SyscR + io.SyscW, Written: io.WChar,
		Read: io.RChar, PeakRSS: status.VmHWM}, nil
}
