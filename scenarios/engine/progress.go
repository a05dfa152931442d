package engine

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const progressEvery = time.Second

// Progress is the state of a scenario while it runs. The last one has the verdict.
type Progress struct {
	Scenario string  `json:"scenario"`
	Seconds  float64 `json:"seconds"`
	Phase    string  `json:"phase"`           // the current step
	Fault    string  `json:"fault,omitempty"` // the faults in force
	Ops      int64   `json:"ops"`
	OK       int64   `json:"ok"`
	Done     string  `json:"done,omitempty"` // the verdict
	Why      string  `json:"why,omitempty"`

	// Verb and Label are those of the current step, see [StepSpec]. Phase is for people.
	Verb  string `json:"verb,omitempty"`
	Label string `json:"label,omitempty"`

	// WaitsFor is what the step waits for; "" for nothing. It gives up after LimitSeconds.
	WaitsFor      string  `json:"waits_for,omitempty"`
	WaitedSeconds float64 `json:"waited_seconds,omitempty"`
	LimitSeconds  float64 `json:"limit_seconds,omitempty"`
}

// wait is one for a condition. Steps on a time line can have several at once.
type wait struct {
	what  string
	began time.Time
	limit time.Duration
}

// waitFor shows a wait in the progress until done is called.
func (r *Run) waitFor(what string, limit time.Duration) (done func()) {
	w := &wait{what, time.Now(), limit}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waits = append(r.waits, w)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.waits = slices.DeleteFunc(r.waits, func(other *wait) bool { return other == w })
	}
}

func (r *Run) setPhase(p string) { r.setStep(Step{Name: p}) }

func (r *Run) setStep(s Step) {
	r.mu.Lock()
	r.current = s
	r.mu.Unlock()
	r.emit("", "")
}

// tick reports progress once a second until the returned function is called.
func (r *Run) tick() func() {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		t := time.NewTicker(progressEvery)
		defer t.Stop()
		for {
			select {
			case <-stop:
				return
			case <-t.C:
				r.emit("", "")
			}
		}
	})
	return func() { close(stop); wg.Wait() }
}

func (r *Run) emit(done, why string) {
	if r.Settings.Progress == nil {
		return
	}
	p := Progress{Scenario: r.Scenario.Name, Seconds: time.Since(r.started).Seconds(), Done: done, Why: why}
	p.Ops, p.OK = r.Rec.Counts()
	r.mu.Lock()
	defer r.mu.Unlock()
	p.Phase, p.Verb, p.Label = r.current.Name, r.current.Spec.Verb, r.current.Spec.Label
	p.Fault = strings.Join(slices.Sorted(maps.Keys(r.active)), ", ")
	if len(r.waits) > 0 {
		w := r.waits[0]
		p.WaitsFor, p.WaitedSeconds, p.LimitSeconds = w.what, time.Since(w.began).Seconds(), w.limit.Seconds()
	}
	r.Settings.Progress(p)
}
