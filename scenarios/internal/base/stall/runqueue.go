package stall

import (
	"fmt"
	"os"
	"strings"
	"sync"
)

// harmless is how many runnable threads a core takes before their waiting counts as a stall.
// On two cores, clusters kept their bounds at a load of 20, not of 60.
const harmless = 8

// overload returns the share of the time that runnable threads now lose to one another. Late wake-ups
// alone miss this: Linux may run the harness at once while all containers queue behind one share of
// the CPU. A paused or throttled thread is not runnable. The result is 0 without Linux's /proc.
func overload() float64 {
	f, err := loadavg()
	if err != nil {
		return 0
	}
	var line [128]byte
	n, _ := f.ReadAt(line[:], 0) // it is shorter
	return overloadOf(string(line[:n]), hostCores())
}

// loadavg stays open: each cluster reads it fifty times a second.
var loadavg = sync.OnceValues(func() (*os.File, error) { return os.Open("/proc/loadavg") })

func overloadOf(loadavg string, cores int) float64 {
	var average float64
	var runnable int
	_, err := fmt.Sscanf(loadavg, "%f %f %f %d/", &average, &average, &average, &runnable)
	if err != nil || cores == 0 || runnable <= harmless*cores {
		return 0
	}
	return 1 - float64(harmless*cores)/float64(runnable)
}

// hostCores counts those that this process may not use too, as the number of runnable threads does.
var hostCores = sync.OnceValue(func() int {
	b, _ := os.ReadFile("/proc/stat")
	return strings.Count(string(b), "\ncpu")
})
