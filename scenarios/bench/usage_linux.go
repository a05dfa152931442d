package bench

import (
	"errors"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// usageOf reads a process's resource usage from /proc.
func usageOf(pid int) (usage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return usage{}, err
	}
	status, statusErr := p.NewStatus()
	io, ioErr := p.IO()
	used, err := agent.CountersOf(pid)
	return usage{used.Processor, float64(status.VmHWM) / 1e6, float64(io.RChar) / 1e6}, errors.Join(statusErr, ioErr, err)
}

func freeBytes(dir string) (uint64, error) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return s.Bavail * uint64(s.Frsize), err
}
