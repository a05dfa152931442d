package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/stall"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// A stall is a period in which the host machine did not give the run CPU time or disk I/O. A stall can make a
// healthy cluster miss a deadline, so the engine records stalls and step timeouts in the history. A run that failed
// only because of a stall can then be recognized and rerun.

// errTimedOut marks a step that timed out. It has the same text as [ErrClusterFailed] and matches it, but errors.Is can
// still tell a timeout from other failures.
var errTimedOut = fmt.Errorf("%w", ErrClusterFailed)

// canStall reports whether the run uses a real machine rather than the simulation.
func (r *Run) canStall() bool { return !r.Settings.Env.Simulated() && r.Settings.Env.Backend != "" }

// watchStalls starts to measure stalls on a real machine. The returned function stops measuring and adds the stalls
// to the history.
func (r *Run) watchStalls(ctx context.Context) (record func()) {
	if !r.canStall() {
		return func() {}
	}
	r.stalls = stall.Watch(ctx, r.Settings.OutDir, r.Rec.Now)
	return func() {
		stalls, err := r.stalls.Stop()
		if err != nil {
			r.Note("stalls of the disk were not measured", err.Error())
		}
		for _, e := range stalls.Events() {
			// Date the event at the history's current end. A later time would extend periods that are still open.
			r.Rec.Last(func(h *history.History) { e.At = h.End() })
			r.Rec.Event(e)
		}
	}
}

// noteEarlyEnd records that a step ended the run with err. For a timeout, it also records when the step began.
func (r *Run) noteEarlyEnd(began int64, err error) {
	e := history.Event{Kind: "note", Name: "scenario stopped early", Detail: err.Error()}
	if errors.Is(err, errTimedOut) || errors.Is(err, context.DeadlineExceeded) {
		e.Data = map[string]any{history.DataTimedOut: float64(began)}
		r.timedOut.Store(true)
	}
	r.Rec.Event(e)
}

// readBackAfterTimeout runs after a step has timed out. It heals all faults, restarts the nodes and reads the
// clients' data back, because a slow cluster may also have lost messages. A stalled run is rerun only if its
// history shows that nothing was lost.
func (r *Run) readBackAfterTimeout(ctx context.Context) {
	if !r.timedOut.Load() || ctx.Err() != nil || len(r.running)+len(r.paused) == 0 {
		return
	}
	r.setPhase("reading back after the early end")
	r.healAll(ctx)
	r.paused = append(r.paused, r.running...) // read back all workloads, running or paused
	r.stopRunning()
	for _, id := range cluster.IDs(r.Cluster) {
		if err := r.StartNode(ctx, id); err != nil && !errors.Is(err, cluster.ErrRunning) {
			r.Note("the node does not start for the read-back", err.Error(), id)
		}
	}
	limited, cancel := r.stalls.WithTimeout(ctx, r.convergenceLimit(r.lastStartedAt(), healthyTimeout))
	defer cancel()
	observe.WaitConverged(limited, r.Cluster, observe.Want{}) // best effort: read back whatever is available
	r.drainAfterTimeout(ctx, r.paused)
	r.paused = nil
}
