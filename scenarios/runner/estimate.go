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

const (
	// defaultPacePerCore is the seconds of work that one core completes per second, including waits in the queue.
	defaultPacePerCore = 1.1
	// defaultPaceWeight is the measuring time after which the measured pace weighs as much as the default pace. An
	// early measurement is misleading, because the first scenarios mostly wait.
	defaultPaceWeight = 10 * time.Minute
)

// An estimate tracks the progress of a run's scenarios to predict the remaining time.
type estimate struct {
	simulated bool    // no scenario is exclusive, and only the measured pace counts
	usual     float64 // seconds of work per second, assumed before any measurement

	shared, worked time.Duration        // wall time with parallel scenarios running; their completed work
	left           map[string]*workLeft // by scenario name
	at             time.Time            // time of the last call to observe
}

// workLeft is the state of one scenario.
type workLeft struct {
	time           time.Duration
	alone, running bool
}

func newEstimate(list []engine.Scenario, procs, cores int, simulated bool) *estimate {
	e := &estimate{simulated: simulated, usual: min(float64(procs), defaultPacePerCore*float64(cores)),
		left: map[string]*workLeft{}}
	for _, s := range list {
		alone := s.Alone || label.MeasuresFailover(s)
		e.left[s.Name] = &workLeft{time: time.Duration(s.Seconds) * time.Second, alone: alone && !simulated}
	}
	return e
}

// observe credits the time since the last call to all running scenarios, and then applies the progress report p.
func (e *estimate) observe(p engine.Progress, now time.Time) {
	elapsed, parallelRunning := now.Sub(e.at), false
	for _, w := range e.left {
		if w.running {
			e.advance(w, elapsed)
			parallelRunning = parallelRunning || !w.alone
		}
	}
	if e.at = now; parallelRunning {
		e.shared += elapsed
	}
	if w := e.left[p.Scenario]; w != nil {
		if w.running = p.Done == "" && !strings.HasPrefix(p.Phase, suite.Queued); p.Done != "" {
			e.advance(w, w.time)
		}
	}
}

// advance marks up to by of w's work as completed.
func (e *estimate) advance(w *workLeft, by time.Duration) {
	by = min(by, w.time)
	if w.time -= by; !w.alone {
		e.worked += by
	}
}

// remaining returns the estimated time until the run ends, or 0 if there is no estimate yet.
func (e *estimate) remaining() time.Duration {
	var alone, shared, longest time.Duration
	for _, w := range e.left {
		if w.alone {
			alone += w.time
		} else {
			shared, longest = shared+w.time, max(longest, w.time)
		}
	}
	prior := defaultPaceWeight
	if e.simulated {
		prior, longest = 0, 0
	}
	work := e.worked.Seconds() + e.usual*prior.Seconds()
	if work == 0 {
		return 0
	}
	return alone + max(longest, time.Duration(float64(shared)*(e.shared+prior).Seconds()/work))
}
