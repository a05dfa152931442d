package footprint

import (
	"errors"
	"fmt"

	"github.com/prometheus/procfs"
)

// Of is [Read] for a process that the caller can see.
func Of(pid int) (Footprint, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return Footprint{}, fmt.Errorf("find process %d: %w", pid, err)
	}
	io, errIO := p.IO()
	status, errStatus := p.NewStatus()
	return Footprint{Read: io.RChar, PeakMemory: status.VmHWM}, errors.Join(errIO, errStatus)
}
