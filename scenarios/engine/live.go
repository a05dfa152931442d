package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Begin creates the cluster of a scenario for a caller that decides on its steps as it goes, such as a
// Go test. No daemon runs yet. The run has a history in memory, and no bundle. The caller ends it with
// [Run.End], and then closes Run.Cluster.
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

// Play adds steps to the plan of a run that [Begin] made, and runs them until one fails.
func (r *Run) Play(ctx context.Context, steps ...Step) error {
	r.Steps = append(r.Steps, steps...)
	return r.play(ctx, steps...)
}

// End records the exits of the daemons so far, for [NoUnplannedExit]. It leaves faults in force.
func (r *Run) End(ctx context.Context) error {
	r.recordExits(ctx)
	if failures := r.failures(); len(failures) > 0 {
		return errors.New(strings.Join(failures, "; "))
	}
	return nil
}
