package runner

import (
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/suite"
)

// This file estimates the remaining time of a run. Each scenario declares its expected duration, which is called its
// work here. Exclusive scenarios run one at a time, so their work adds up. The other scenarios run in parallel, so
// their work is divided by a pace: the seconds of work completed per second of wall time. The pace starts at a default,
// and moves towards the measured value as the run proceeds.
//
// For example, with 10 minutes of exclusive work left, 60 minutes of parallel work and a pace of 4, the run ends in
// 10 + 60/4 = 25 minutes. Timed scenarios, which measure failover times, count as exclusive.

const (
	// defaultPacePerCore is the seconds of work that one core completes per second, including waits in the queue.
	defaultPacePerCore = 1.1
	// defaultPaceWeight is the measuring time after which the measured pace weighs as much as the default pace. An
	// early measurement is misleading, because the first scenarios mostly wait.
	defaultPaceWeight = 10 * time.Minute
)

// An estimate tracks the progress of a run's scenarios to predict the remaining time.
type estimate struct {
	simulated   bool    // no scenario is exclusive, and only the measured pace counts
	defaultPace float64 // seconds of work per second, assumed before any measurement

	// The measured pace is parallelWorkDone / parallelWallTime.
	parallelWorkDone time.Duration
	parallelWallTime time.Duration // time during which at least one parallel scenario was running

	left       map[string]*workLeft // by scenario name
	observedAt time.Time            // time of the last call to observe
}

// workLeft is the state of one scenario.
type workLeft struct {
	work      time.Duration // the part of the expected duration that has not passed yet
	exclusive bool
	running   bool
}

// newEstimate returns the estimate for a run of list in which at most procs scenarios run in parallel.
func newEstimate(list []engine.Scenario, procs, cores int, simulated bool) *estimate {
	e := &estimate{simulated: simulated, defaultPace: min(float64(procs), defaultPacePerCore*float64(cores)),
		left: map[string]*workLeft{}}
	for _, s := range list {
		exclusive := s.Load == engine.Exclusive || label.MeasuresFailover(s)
		e.left[s.Name] = &workLeft{work: time.Duration(s.Seconds) * time.Second, exclusive: exclusive && !simulated}
	}
	return e
}

// observe credits the time since the last call to all running scenarios, and then applies the progress report p.
func (e *estimate) observe(p engine.Progress, now time.Time) {
	elapsed := now.Sub(e.observedAt)
	parallelRunning := false
	for _, w := range e.left {
		if w.running {
			e.advance(w, elapsed)
			parallelRunning = parallelRunning || !w.exclusive
		}
	}
	e.observedAt = now
	if parallelRunning {
		e.parallelWallTime += elapsed
	}
	if w := e.left[p.Scenario]; w != nil {
		finished := p.Done != ""
		queued := strings.HasPrefix(p.Phase, suite.Queued)
		w.running = !finished && !queued
		if finished {
			e.advance(w, w.work)
		}
	}
}

// advance marks up to by of w's work as completed.
func (e *estimate) advance(w *workLeft, by time.Duration) {
	by = min(by, w.work)
	w.work -= by
	if !w.exclusive {
		e.parallelWorkDone += by
	}
}

// remaining returns the estimated time until the run ends, or 0 if there is no estimate yet.
func (e *estimate) remaining() time.Duration {
	var exclusiveWork, parallelWork, longest time.Duration
	for _, w := range e.left {
		if w.exclusive {
			exclusiveWork += w.work
		} else {
			parallelWork += w.work
			longest = max(longest, w.work)
		}
	}
	// Blend the two paces by pretending that the run has already spent the time prior at the default pace.
	prior := defaultPaceWeight
	if e.simulated { // expected durations are not wall time in the simulation
		prior, longest = 0, 0
	}
	workDone := e.parallelWorkDone.Seconds() + e.defaultPace*prior.Seconds()
	if workDone == 0 {
		return 0
	}
	parallelTime := time.Duration(float64(parallelWork) * (e.parallelWallTime + prior).Seconds() / workDone)
	// However high the pace, the parallel scenarios take as long as the longest of them.
	return exclusiveWork + max(longest, parallelTime)
}
