package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/stall"
)

// errTimedOut is the [ErrClusterFailed] of a step that gave up waiting.
var errTimedOut = fmt.Errorf("%w", ErrClusterFailed)

// watchStalls measures the stalls of a real machine. The returned function records them.
func (r *Run) watchStalls(ctx context.Context) (record func()) {
	if r.Settings.Env.Simulated() || r.Settings.Env.Backend == "" {
		return func() {}
	}
	stop := stall.Watch(ctx, r.Settings.OutDir, r.Rec.Now)
	return func() {
		stalls, err := stop()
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
	}
	r.Rec.Event(e)
}
