package admission

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/pki"
)

// This file adapts the number of test clusters that run at once on a machine. Queue, which all chaos processes
// share through a folder, admits a new cluster only while the CPU pressure is low. The pressure is what
// [Queue.Pressure] returns.

// The CPU pressure at admission can be misleading, because a cluster gets its load only some time after it has
// started. Running clusters therefore keep measuring the pressure. A cluster that finds itself starved of CPU
// writes a lower limit on the number of concurrent clusters to a file in the queue's folder, where all processes
// see it. The limit then rises again with the age of that file.
const (
	capacityFile    = "capacity"
	starvedPressure = 33 // mean pressure, in percent, at which a cluster counts as starved
	samplesPerMean  = 4
	sampleInterval  = 4 * time.Second
	regainInterval  = 3 * time.Minute // the limit rises by one after each such period without starvation
)

// watch samples the pressure until ctx ends, and lowers the capacity whenever the mean shows starvation.
func (q Queue) watch(ctx context.Context) {
	for {
		sum := 0.0
		for range samplesPerMean {
			if !await.Sleep(ctx, q.watchEvery) {
				return
			}
			p, _ := q.Pressure() // 0 if the pressure is unavailable
			sum += p
		}
		if sum/samplesPerMean >= starvedPressure && ctx.Err() == nil {
			q.lowerCapacity()
		}
	}
}

// lowerCapacity limits the queue to three quarters of the clusters that are running now. If the file cannot be
// written, the queue's other limits still apply.
func (q Queue) lowerCapacity() {
	capacity := max(queue.CountAdmitted(q.Dir)*3/4, 1)
	// Replace the file atomically. A process that read it empty would see no limit, and admit another cluster.
	_ = pki.WriteFile(filepath.Join(q.Dir, capacityFile), []byte(strconv.Itoa(capacity)))
}

// capacity returns how many clusters may run concurrently. It returns false if the capacity has not been lowered.
func (q Queue) capacity(now time.Time) (int, bool) {
	path := filepath.Join(q.Dir, capacityFile)
	st, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	text, _ := os.ReadFile(path)
	n, err := strconv.Atoi(string(text))
	// With Abs, the limit still rises if the clock was set back and the file's time lies in the future.
	return n + int(now.Sub(st.ModTime()).Abs()/regainInterval), err == nil
}
