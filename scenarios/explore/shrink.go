package explore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
)

const (
	// shortest is the length below which the time of a fault is not reduced any further.
	shortest = 50 * time.Millisecond
	// variations is how many runs may show that a part of the start is not needed. Without it the whole
	// run is another one.
	variations = 9
	ratedRuns  = 10 // for [Finding.Repeats]
)

// Shrink looks for a smaller run that fails with the same cause or known bug. If the recorded requests repeat it,
// that is a script of a few of them. Otherwise the run keeps its workloads and seeds, and gets a simpler start
// and fewer, simpler faults. Report is called after each try with the smallest run so far.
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
	// A run with fewer faults may give a script where the whole one has not.
	for _, step := range []func(context.Context) error{s.shrinkScript, s.shrinkSteps, s.shrinkScript, s.simplifyStart,
		s.shrinkSteps} {
		if err := step(ctx); err != nil {
			return s.best, fmt.Errorf("try %d: %w", s.tries+1, err)
		}
		if s.best.script != nil {
			break
		}
	}
	failed, err := setup.failures(ctx, s.best, ratedRuns)
	if err == nil {
		s.best.Repeats = fmt.Sprintf("%d of %d", failed, ratedRuns)
	}
	return s.best, err
}

// failures counts those of n variations that fail as a finding does. Each has a cluster of its own.
func (s Setup) failures(ctx context.Context, f Finding, n int) (failed int, _ error) {
	f.Seed += clustersPerScript // the shrinker has chosen the finding for failing on these
	for res, err := range s.variations(ctx, f.Run, n, 1) {
		if err != nil {
			return failed, err
		}
		if res.findSimilar(f) != nil {
			failed++
		}
	}
	return failed, nil
}

type shrinker struct {
	*player    // of best
	best       Finding
	bestResult Result
	tries      int
	report     func(int, Run)
}

// try plays a run and keeps it if it fails in the same way.
func (s *shrinker) try(ctx context.Context, run Run) (bool, error) {
	res, err := s.repeat(ctx, run, observer{})
	return err == nil && s.keep(res), err
}

func (s *shrinker) keep(res Result) bool {
	same := res.Same(s.best)
	if same != nil {
		s.best, s.bestResult = s.Finding(res, *same), res
	}
	s.tries++
	s.report(s.tries, s.best.Run)
	return same != nil
}

// simplifyStart leaves out the workloads, features, settings and nodes that the failure does not need.
func (s *shrinker) simplifyStart(ctx context.Context) (err error) {
	for _, list := range []func(*Start) *[]string{
		func(s *Start) *[]string { return &s.Workloads },
		func(s *Start) *[]string { return &s.Settings },
		func(s *Start) *[]string { return &s.Features },
	} {
		_, err := Reduce(*list(&s.best.Start), func(names []string) (bool, error) {
			run := s.best.Run
			if *list(&run.Start) = nil; len(names) > 0 {
				*list(&run.Start) = names
			}
			if len(run.Features) == 0 && len(s.best.Features) > 0 {
				return false, nil // the generator would draw its own
			}
			return s.vary(ctx, run)
		})
		if err != nil {
			return err
		}
	}
	for _, simplify := range simplifications {
		if run := s.best.Run; simplify(&run) && s.fits(run) {
			if _, err := s.vary(ctx, run); err != nil {
				return err
			}
		}
	}
	s.player, err = newPlayer(ctx, s.Setup, s.best.Start, Output{})
	return err
}

// simplifications report whether they have changed a run.
var simplifications = []func(*Run) bool{
	func(r *Run) bool { return replace(&r.LockPauses, "") },
	func(r *Run) bool { return replace(&r.OneDown, false) },
	func(r *Run) bool { return r.Stage != "" && replace(&r.Stage, Running) },
	func(r *Run) bool { return r.Topology != "one" && onFewerNodes(r, "") },
	func(r *Run) bool {
		return r.usesGenerator() && !r.OneDown && r.Stage != Lagging && onFewerNodes(r, "one")
	},
	func(r *Run) bool { return r.Streams > 0 && replace(&r.Streams, 1) },
	func(r *Run) bool { return r.Clients > 0 && replace(&r.Clients, 2) },
}

func replace[T comparable](value *T, with T) (changed bool) {
	changed, *value = *value != with, with
	return changed
}

// onFewerNodes moves a run to another topology, without the steps that this cannot take.
func onFewerNodes(r *Run, topology string) bool {
	changed := replace(&r.Topology, topology)
	t := variant.LayoutOf(r.Variant, 0)
	impossible := func(step engine.StepSpec) bool { return r.checkStep(step, t) != nil }
	r.Steps = slices.DeleteFunc(slices.Clone(r.Steps), impossible)
	return changed
}

// fits reports whether the target can have the topology of a run.
func (s *shrinker) fits(run Run) bool {
	return run.Topology == s.best.Topology ||
		len(s.topologies(Options{Topologies: []string{cmp.Or(run.Topology, variant.DefaultTopology)}})) > 0
}

// vary keeps a run with another start, if one of its variations fails in the same way.
func (s *shrinker) vary(ctx context.Context, run Run) (bool, error) {
	fewer := len(run.Workloads) < len(s.best.Workloads)
	for res, err := range Variations(ctx, s.Setup, run, variations) {
		if err != nil || s.keep(res) {
			return err == nil, err
		}
		if fewer && !slices.Contains(res.Claims, s.best.Claim) {
			break // the claim is about a workload that is left out
		}
	}
	return false, nil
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
