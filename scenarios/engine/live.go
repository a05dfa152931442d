package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Begin creates a scenario's cluster for a caller that chooses steps as it goes, such as a Go test. It does not
// start the daemons. The run keeps its history in memory and writes no bundle. The caller must call [Run.End] and
// then close Run.Cluster.
func Begin(ctx context.Context, s Scenario, set Settings) (*Run, error) {
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		return nil, fmt.Errorf("begin %s: %w", s.Name, err)
	}
	r := newRun(s, set, rec)
	if err := r.createCluster(ctx, r.Build); err != nil {
		return nil, err
	}
	return r, nil
}

// Play appends steps to a run created by [Begin], and runs them until one fails.
func (r *Run) Play(ctx context.Context, steps ...Step) error {
	r.Steps = append(r.Steps, steps...)
	return r.runSubsteps(ctx, steps...)
}

// End records the daemons' exits so far, for [NoUnplannedExit], and returns the run's harness errors. It does not
// heal active faults.
func (r *Run) End(ctx context.Context) error {
	r.recordExits(ctx)
	if failures := r.failures(); len(failures) > 0 {
		return errors.New(strings.Join(failures, "; "))
	}
	return nil
}
