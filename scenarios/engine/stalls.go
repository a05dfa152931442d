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

// errTimedOut is the [ErrClusterFailed] of a step that gave up waiting.
var errTimedOut = fmt.Errorf("%w", ErrClusterFailed)

func (r *Run) canStall() bool { return !r.Settings.Env.Simulated() && r.Settings.Env.Backend != "" }

// watchStalls measures the stalls of a real machine. The returned function records them.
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
			r.Rec.Last(func(h *history.History) { e.At = h.End() }) // open windows end with the last record
			r.Rec.Event(e)
		}
	}
}

// noteEarlyEnd records why a step that began at a time has ended the run.
func (r *Run) noteEarlyEnd(began int64, err error) {
	e := history.Event{Kind: "note", Name: "scenario stopped early", Detail: err.Error()}
	if errors.Is(err, errTimedOut) || errors.Is(err, context.DeadlineExceeded) {
		e.Data = map[string]any{history.DataTimedOut: float64(began)}
		r.timedOut.Store(true)
	}
	r.Rec.Event(e)
}

// readBackAfterTimeout brings the cluster back and reads the clients' data: a cluster that is late may have
// lost messages too. A run that stalled is repeated only if it shows that nothing was lost.
func (r *Run) readBackAfterTimeout(ctx context.Context) {
	if !r.timedOut.Load() || ctx.Err() != nil || len(r.running)+len(r.paused) == 0 {
		return
	}
	r.setPhase("reading back after the early end")
	r.healAll(ctx)
	r.paused = append(r.paused, r.running...)
	r.stopRunning()
	for _, id := range cluster.IDs(r.Cluster) {
		if err := r.StartNode(ctx, id); err != nil && !errors.Is(err, cluster.ErrRunning) {
			r.Note("the node does not start for the read-back", err.Error(), id)
		}
	}
	limited, cancel := r.stalls.WithTimeout(ctx, healthyTimeout)
	defer cancel()
	observe.WaitConverged(limited, r.Cluster, observe.Want{}) // what does not serve stays unread
	r.drain(ctx, r.paused, readBackTimeout)
	r.paused = nil
}
