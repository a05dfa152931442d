package stall

import (
	"fmt"
	"os"
	"strings"
	"sync"
)

// maxRunnablePerCore is the number of runnable threads per core above which their waiting counts as a stall. On two
// cores, clusters met their deadlines at a load of 20, but not at 60.
const maxRunnablePerCore = 8

// overload returns the fraction of time, from 0 to 1, that runnable threads currently lose to waiting for a CPU. It
// returns 0 on systems without Linux's /proc.
//
// Late wake-ups of the harness alone would miss this: Linux may schedule the harness immediately while all containers
// queue for one share of the CPU. Paused and throttled threads are not runnable, so injected faults do not count.
func overload() float64 {
	f, err := loadavg()
	if err != nil {
		return 0
	}
	var line [128]byte
	n, _ := f.ReadAt(line[:], 0) // always io.EOF, because the file is shorter than the buffer
	return overloadOf(string(line[:n]), hostCores())
}

// loadavg opens /proc/loadavg once and keeps it open, because each cluster reads it fifty times a second.
var loadavg = sync.OnceValues(func() (*os.File, error) { return os.Open("/proc/loadavg") })

// overloadOf computes overload from the content of /proc/loadavg, whose fourth field is RUNNABLE/TOTAL threads.
func overloadOf(loadavg string, cores int) float64 {
	var average float64
	var runnable int
	_, err := fmt.Sscanf(loadavg, "%f %f %f %d/", &average, &average, &average, &runnable)
	if err != nil || cores == 0 || runnable <= maxRunnablePerCore*cores {
		return 0
	}
	return 1 - float64(maxRunnablePerCore*cores)/float64(runnable)
}

// hostCores returns the number of CPU cores of the host. Unlike runtime.NumCPU it includes the cores that this process
// may not use, because the number of runnable threads also covers the whole host.
var hostCores = sync.OnceValue(func() int {
	b, _ := os.ReadFile("/proc/stat")
	return strings.Count(string(b), "\ncpu")
})
