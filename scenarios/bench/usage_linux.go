package bench

import (
	"errors"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

func usageOf(pid int) (usage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return usage{}, err
	}
	status, noStatus := p.NewStatus()
	io, noIO := p.IO()
	// This is clock_getcpuclockid(3). The ticks of /proc are too coarse for an idle process.
	var processor unix.Timespec
	err = unix.ClockGettime(int32(^pid<<3|2), &processor)
	return usage{time.Duration(processor.Nano()), float64(status.VmHWM) / 1e6, float64(io.RChar) / 1e6},
		errors.Join(noStatus, noIO, err)
}

func freeBytes(dir string) (uint64, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return s.Bavail * uint64(s.Frsize), err
}
