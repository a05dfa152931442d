//go:build !wasip1

package explore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/planner"
)

const (
	// shortest is the length below which the time of a fault is not reduced any further.
	shortest = 50 * time.Millisecond
	// variations is how many runs may show that a workload is not needed. Without it the whole run is
	// another one.
	variations = 9
)

// Shrink looks for a smaller run that fails with the same cause: fewer workloads, fewer steps, then
// simpler ones. Each try is exact, so a step that remains is needed. Report is called after each try
// with the smallest run so far.
func Shrink(ctx context.Context, setup Setup, f Finding, report func(tries int, best Run)) (Finding, error) {
	var err error
	if f.Run, err = f.withSteps(setup.layout(f.Start)); err != nil {
		return f, err
	}
	p, err := newPlayer(ctx, setup, f.Start, Output{})
	if err != nil {
		return f, err
	}
	s := &shrinker{player: p, best: f, report: report}
	if ok, err := s.try(ctx, f.Run); err != nil {
		return f, err
	} else if !ok {
		return f, ErrPasses
	}
	for _, step := range []func(context.Context) error{s.removeWorkloads, s.shrinkSteps} {
		if err := step(ctx); err != nil {
			return s.best, fmt.Errorf("try %d: %w", s.tries+1, err)
		}
	}
	return s.best, nil
}

type shrinker struct {
	*player // of best
	best    Finding
	tries   int
	report  func(int, Run)
}

// try plays a run and keeps it if it fails in the same way.
func (s *shrinker) try(ctx context.Context, run Run) (bool, error) {
	res, err := s.repeat(ctx, run, observer{})
	return err == nil && s.keep(res), err
}

func (s *shrinker) keep(res Result) bool {
	same := res.Same(s.best)
	if same != nil {
		s.best = s.Finding(res, *same)
	}
	s.tries++
	s.report(s.tries, s.best.Run)
	return same != nil
}

// removeWorkloads leaves out all workloads that the failure does not need.
func (s *shrinker) removeWorkloads(ctx context.Context) error {
	_, err := Reduce(s.best.Workloads, func(names []string) (bool, error) {
		run := s.best.Run
		run.Workloads = names
		for res, err := range Variations(ctx, s.Setup, run, variations) {
			if err != nil || s.keep(res) {
				return err == nil, err
			}
			if !slices.Contains(res.Claims, s.best.Claim) {
				break // the claim is about a workload that is left out
			}
		}
		return false, nil
	})
	if err == nil {
		s.player, err = newPlayer(ctx, s.Setup, s.best.Start, Output{})
	}
	return err
}

// shrinkSteps leaves out what the failure does not need of the steps.
func (s *shrinker) shrinkSteps(ctx context.Context) error {
	_, err := planner.Shrink(s.best.Steps, shortest, func(steps []engine.StepSpec) (bool, error) {
		return s.try(ctx, Run{Start: s.best.Start, Reseeds: s.best.Reseeds, Steps: steps})
	})
	return err
}

// Reduce leaves out half of a failing list, then smaller and smaller parts, until every element
// that is left is needed for the failure.
func Reduce[T any](list []T, fails func([]T) (bool, error)) ([]T, error) {
	return planner.Reduce(list, fails)
}
