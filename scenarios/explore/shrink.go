//go:build !wasip1

package explore

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// shortest is the length below which the time of a fault is not reduced any further.
	shortest = Offset(50 * time.Millisecond)
	// variations is how many runs may show that a workload is not needed. Without it the whole run is
	// another one.
	variations = 9
)

// Shrink looks for a smaller run that fails with the same cause: fewer workloads, fewer faults, then
// shorter ones. Each try is exact, so a fault that remains is needed. Report is called after each try
// with the smallest run so far.
func Shrink(ctx context.Context, setup Setup, f Finding, report func(tries int, best Run)) (Finding, error) {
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
	for _, step := range []func(context.Context) error{s.removeWorkloads, s.removeFaults, s.shortenFaults} {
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

// removeFaults leaves out all faults that the failure does not need.
func (s *shrinker) removeFaults(ctx context.Context) error {
	_, err := Reduce(s.best.Faults, func(faults []Fault) (bool, error) {
		run := s.best.Run
		run.Faults = faults
		return s.try(ctx, run)
	})
	return err
}

// Reduce leaves out half of a failing list, then smaller and smaller parts, until every element
// that is left is needed for the failure.
func Reduce[T any](list []T, fails func([]T) (bool, error)) ([]T, error) {
	for size := (len(list) + 1) / 2; size > 0; {
		removed := false
		for from := 0; from < len(list); {
			rest := slices.Delete(slices.Clone(list), from, min(from+size, len(list)))
			bad, err := fails(rest)
			switch {
			case err != nil:
				return list, err
			case bad:
				list, removed = rest, true
			default:
				from += size
			}
		}
		if size == 1 && !removed {
			break
		}
		size = max(1, size/2)
	}
	return list, nil
}

func (s *shrinker) shortenFaults(ctx context.Context) error {
	for i := range s.best.Faults {
		for s.best.Faults[i].For >= 2*shortest {
			run := s.best.Run
			run.Faults = slices.Clone(run.Faults)
			run.Faults[i].For /= 2
			if ok, err := s.try(ctx, run); err != nil {
				return err
			} else if !ok {
				break
			}
		}
	}
	return nil
}
