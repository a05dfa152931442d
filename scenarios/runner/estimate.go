package runner

import (
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/suite"
)

const (
	// usualPerCore is how many seconds of expected work a core gets done in a second, with the waits in the queue.
	usualPerCore = 1.1
	// trustAfter is when the measured pace counts as much as the usual one. The first scenarios mostly wait.
	trustAfter = 10 * time.Minute
)

// An estimate tells how long a run still takes. Scenarios that have the machine to themselves take their expected
// time. The others share it, at a pace that is measured.
type estimate struct {
	simulated bool    // all share the machine, and there is no usual pace
	usual     float64 // expected seconds that pass in a second

	shared, worked time.Duration // the time in which scenarios have shared the machine, and their progress
	left           map[string]*workLeft
	at             time.Time
}

type workLeft struct {
	time           time.Duration
	alone, running bool
}

func newEstimate(list []engine.Scenario, procs, cores int, simulated bool) *estimate {
	e := &estimate{simulated: simulated, usual: min(float64(procs), usualPerCore*float64(cores)),
		left: map[string]*workLeft{}}
	for _, s := range list {
		alone := s.Alone || label.IsTimed(s)
		e.left[s.Name] = &workLeft{time: time.Duration(s.Seconds) * time.Second, alone: alone && !simulated}
	}
	return e
}

// observe takes the progress of a scenario.
func (e *estimate) observe(p engine.Progress, now time.Time) {
	passed, sharing := now.Sub(e.at), false
	for _, w := range e.left {
		if w.running {
			e.advance(w, passed)
			sharing = sharing || !w.alone
		}
	}
	if e.at = now; sharing {
		e.shared += passed
	}
	if w := e.left[p.Scenario]; w != nil {
		if w.running = p.Done == "" && !strings.HasPrefix(p.Phase, suite.Queued); p.Done != "" {
			e.advance(w, w.time)
		}
	}
}

func (e *estimate) advance(w *workLeft, by time.Duration) {
	by = min(by, w.time)
	if w.time -= by; !w.alone {
		e.worked += by
	}
}

// remaining returns 0 if it is unknown.
func (e *estimate) remaining() time.Duration {
	var alone, shared, longest time.Duration
	for _, w := range e.left {
		if w.alone {
			alone += w.time
		} else {
			shared, longest = shared+w.time, max(longest, w.time)
		}
	}
	prior := trustAfter
	if e.simulated {
		prior, longest = 0, 0
	}
	work := e.worked.Seconds() + e.usual*prior.Seconds()
	if work == 0 {
		return 0
	}
	return alone + max(longest, time.Duration(float64(shared)*(e.shared+prior).Seconds()/work))
}
