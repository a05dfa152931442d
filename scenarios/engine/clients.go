package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/workload"
)

const (
	stopTimeout  = time.Minute       // for a workload to finish its operations in flight; a read can take 30 s
	drainTimeout = 180 * time.Second // for reading one workload's data back
	// readBackTimeout is for workloads that were paused: the cluster may no longer serve.
	readBackTimeout = 15 * time.Second
)

// activeWorkload is a workload that runs in the background.
type activeWorkload struct {
	workload.Workload

	cancel context.CancelFunc
	done   chan error
}

// StartLoad sets workloads up and runs them until [StopLoad].
func StartLoad(ws ...workload.Workload) Step {
	var names []string
	for _, w := range ws {
		names = append(names, w.Name())
	}
	start := Do("start clients: "+strings.Join(names, ", "), func(ctx context.Context, r *Run) error {
		for i, w := range ws {
			if err := w.Setup(ctx, r.Env); err != nil {
				for _, ready := range ws[:i+1] {
					ready.Close()
				}
				return fmt.Errorf("set up workload %s: %w", w.Name(), err)
			}
		}
		r.endPause()
		for _, w := range ws {
			r.running = append(r.running, r.start(ctx, w))
		}
		return nil
	})
	return start.withClients(ws)
}

func (s Step) withClients(ws []workload.Workload) Step {
	var args verb.Clients
	for _, scoped := range ws {
		w, scope := workload.Unwrap(scoped)
		s.Clients, s.accounts = append(s.Clients, w), append(s.accounts, scope.Account)
		switch w := w.(type) {
		case *workload.Streams:
			args.Publishers = append(args.Publishers, cmp.Or(w.Target, "ORDERS"))
		case *workload.Objects:
			for _, o := range w.List {
				args.Objects = append(args.Objects, object(o))
			}
		case *workload.Described: // it does nothing to the cluster
		default:
			args.Others = append(args.Others, w.Name())
		}
	}
	return s.As(StepSpec{Verb: verb.StartClients}.WithArgs(args))
}

func object(o workload.Object) verb.Object {
	if c := o.ConsumerConfig; c != nil {
		return verb.Object{Name: o.Stream + "/" + cmp.Or(c.Durable, c.Name), Config: encode(c)}
	}
	return verb.Object{Name: o.Stream, Config: encode(o.StreamConfig)}
}

// StopLoad stops all workloads and reads their data back.
func StopLoad() Step {
	return Do("stop the clients and read everything back", func(ctx context.Context, r *Run) error {
		stopped := r.running
		r.stopRunning()
		r.drain(ctx, stopped, drainTimeout)
		return nil
	}).As(StepSpec{Verb: verb.ReadBack})
}

// PauseLoad stops the workloads until [ResumeLoad]. Operations in flight are recorded first.
func PauseLoad() Step {
	return Do("pause the clients", func(_ context.Context, r *Run) error {
		r.paused, r.pausedAt = append(r.paused, r.running...), cmp.Or(r.pausedAt, r.Rec.Now())
		r.stopRunning()
		return nil
	}).As(StepSpec{Verb: verb.PauseClients})
}

// ResumeLoad continues the workloads that [PauseLoad] stopped.
func ResumeLoad() Step {
	return Do("resume the clients", func(ctx context.Context, r *Run) error {
		r.endPause()
		for _, w := range r.paused {
			r.running = append(r.running, r.start(ctx, w.Workload))
		}
		r.paused = nil
		return nil
	}).As(StepSpec{Verb: verb.ResumeClients})
}

// endPause records the time without clients, if there was one.
func (r *Run) endPause() {
	if r.pausedAt > 0 {
		r.Rec.Event(history.Event{Kind: history.ClientsResumed, Data: map[string]any{"paused": float64(r.pausedAt)}})
		r.pausedAt = 0
	}
}

// ReadBack reads the data of the paused workloads back and closes them. It gives up early on a
// cluster that does not serve.
func ReadBack() Step { return ReadBackWithin(readBackTimeout) }

// ReadBackWithin is [ReadBack] with another time limit for each workload.
func ReadBackWithin(limit time.Duration) Step {
	return Do("read everything back", func(ctx context.Context, r *Run) error {
		r.drain(ctx, r.paused, limit)
		r.paused = nil
		return nil
	}).As(StepSpec{Verb: verb.ReadBack})
}

// drain reads the workloads' data back in order, and gives each workload the same time limit.
func (r *Run) drain(ctx context.Context, ws []*activeWorkload, limit time.Duration) {
	for _, w := range ws {
		r.drainTogether(ctx, []*activeWorkload{w}, limit)
	}
}

// drainAfterTimeout is like drain for a cluster that has already missed a deadline. Each read-back may then run into
// its time limit, so consecutive workloads that need no order share one.
func (r *Run) drainAfterTimeout(ctx context.Context, ws []*activeWorkload) {
	for _, batch := range drainBatches(ws) {
		r.drainTogether(ctx, batch, readBackTimeout)
	}
}

// drainBatches splits ws into the longest runs of workloads that may be drained in parallel.
func drainBatches(ws []*activeWorkload) (batches [][]*activeWorkload) {
	for i, w := range ws {
		if i > 0 && workload.DrainsInAnyOrder(ws[i-1].Workload) && workload.DrainsInAnyOrder(w.Workload) {
			batches[len(batches)-1] = append(batches[len(batches)-1], w)
		} else {
			batches = append(batches, []*activeWorkload{w})
		}
	}
	return batches
}

// drainTogether reads the workloads' data back in parallel, and closes them. A drain that fails is no error: the
// history lacks it, and the claims that need it are inconclusive.
func (r *Run) drainTogether(ctx context.Context, ws []*activeWorkload, limit time.Duration) {
	ctx, cancel := r.stalls.WithTimeout(ctx, limit)
	defer cancel()
	drainOne := func(w *activeWorkload) {
		done := r.waitFor("the read-back of "+w.Name(), limit)
		err := w.Drain(ctx, r.Env)
		done()
		w.Close()
		if err != nil {
			r.Note("cannot read back "+w.Name(), err.Error())
		}
	}
	var others sync.WaitGroup
	defer others.Wait()
	for _, w := range ws[1:] {
		others.Go(func() { drainOne(w) })
	}
	drainOne(ws[0]) // in the step's goroutine, whose panics the engine reports
}

func (r *Run) start(ctx context.Context, w workload.Workload) *activeWorkload {
	ctx, cancel := context.WithCancel(ctx)
	a := &activeWorkload{Workload: w, cancel: cancel, done: make(chan error, 1)}
	go func() { a.done <- w.Run(ctx, r.Env) }()
	return a
}

func (r *Run) stopRunning() {
	for _, w := range r.running {
		w.cancel()
	}
	for _, w := range r.running {
		r.stop(w)
	}
	r.running = nil
}

// stop waits until a workload has recorded its operations in flight.
func (r *Run) stop(w *activeWorkload) {
	w.cancel()
	t := time.NewTimer(stopTimeout)
	defer t.Stop()
	select {
	case err := <-w.done:
		if err != nil && !errors.Is(err, context.Canceled) {
			r.fail("run workload "+w.Name(), err)
		}
	case <-t.C:
		r.fail("stop workload "+w.Name(), fmt.Errorf("still running after %v", stopTimeout))
	}
}
