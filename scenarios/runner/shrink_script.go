package runner

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/planfile"
	"github.com/unibus/unibus/scenarios/internal/planner"
	"github.com/unibus/unibus/scenarios/internal/script"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Without its publishes, a script that wants ten messages fails on any server. So a shorter script counts only if it
// still passes under a control: a change that makes the whole script pass.
type control struct {
	name  string
	apply func(plan.Plan) plan.Plan
}

func controlsOf(p plan.Plan) (all []control) {
	if p.Server != program.LatestServer {
		all = append(all, control{"on " + program.LatestServer, func(p plan.Plan) plan.Plan {
			p, _ = planfile.WithServer(p, program.LatestServer) // nats-server takes any plan
			return p
		}})
	}
	if len(p.Script.Faults()) > 0 {
		all = append(all, control{"without faults", func(p plan.Plan) plan.Plan {
			return withSteps(p, slices.DeleteFunc(slices.Clone(p.Script.Steps), func(s script.Step) bool {
				return s.Do == script.Fault || s.Do == script.Heal
			}))
		}})
	}
	return all
}

func withSteps(p plan.Plan, steps []script.Step) plan.Plan {
	p.Script = &script.Script{Steps: steps, Prompt: p.Script.Prompt}
	return p
}

// script removes the entries of a script that its failure does not need.
func (s *shrinker) script(ctx context.Context, p plan.Plan, path string) error {
	s.unit = "steps"
	whole := p.Script.Entries()
	if bad, err := s.fails(ctx, p.Story(), runOf(ctx, p)); !bad {
		return s.passes(len(whole), err)
	}
	isSound, err := s.soundness(ctx, p)
	if err != nil {
		return err
	}
	left, err := planner.Reduce(whole, func(entries [][]script.Step) (bool, error) {
		next := withSteps(p, slices.Concat(entries...))
		if next.Check() != nil || next.Script.Lacks(*p.Script) {
			return false, nil //nolint:nilerr // a step needs one that was removed
		}
		if sound, err := isSound(next); !sound {
			return false, err
		}
		return s.fails(ctx, next.Story(), runOf(ctx, next))
	})
	if err != nil {
		return err
	}
	small := withSteps(p, slices.Concat(left...))
	run, err := s.save(small, path)
	if err != nil {
		return err
	}
	var lines []string
	for i, entry := range left {
		lines = append(lines, reports.Printable(fmt.Sprintf("  %-9s %s", entry[0].Place(i+1), small.Script.Sum(entry))))
	}
	return s.report(len(whole), lines, run)
}

// soundness returns a test of whether a failure of a shorter script would still show the bug.
func (s *shrinker) soundness(ctx context.Context, whole plan.Plan) (func(plan.Plan) (bool, error), error) {
	if others := slices.DeleteFunc(slices.Clone(s.claims), plan.IsWant); len(others) > 0 { // they hold for any script
		s.claims = others
		return func(plan.Plan) (bool, error) { return true, nil }, nil
	}
	for _, c := range controlsOf(whole) {
		passes := func(p plan.Plan) (bool, error) {
			if !slices.ContainsFunc(p.Script.Steps, script.Step.Wants) {
				return false, nil
			}
			proof, err := s.try(ctx, p.Story()+", as a control "+c.name, runOf(ctx, c.apply(p)))
			return proof.Status == reports.StatusPass, err
		}
		if ok, err := passes(whole); ok || err != nil {
			return passes, err
		}
	}
	_, _ = fmt.Fprintln(s.out, "no control passes, so the wanted answer may need any earlier step: only later ones go")
	return func(p plan.Plan) (bool, error) {
		return reflect.DeepEqual(p.Script.Steps, whole.Script.Steps[:len(p.Script.Steps)]), nil
	}, nil
}

func runOf(ctx context.Context, p plan.Plan) func(*Options) ([]reports.Proof, error) {
	return func(o *Options) ([]reports.Proof, error) { return RunPlan(ctx, o, io.Discard, p) }
}
