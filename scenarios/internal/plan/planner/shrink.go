package planner

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// Shrink makes failing steps smaller: first it removes faults and actions, then it simplifies those
// that are left. It makes none shorter than shortest. After an error it returns the smallest so far.
func Shrink(steps []engine.StepSpec, shortest time.Duration, fails func([]engine.StepSpec) (bool, error)) (
	[]engine.StepSpec, error) {
	var removable []int
	for i, step := range steps {
		if IsFault(step) {
			removable = append(removable, i)
		}
	}
	needed, err := Reduce(removable, func(keep []int) (bool, error) { return fails(only(steps, keep)) })
	steps = only(steps, needed)
	for i := 0; i < len(steps) && err == nil; i++ {
		steps, err = simplify(steps, i, faults.Duration(shortest), fails)
	}
	return steps, err
}

// IsFault reports whether a step is a fault or an operator action, and not one of the engine's own.
func IsFault(step engine.StepSpec) bool {
	_, ok := faults.Lookup(step.Verb)
	return ok
}

// only keeps the faults at these positions. With a fault go the steps that depend on it, and the wait
// after it. Other steps stay: without a wait for convergence a plan may fail for a reason of its own.
func only(steps []engine.StepSpec, keep []int) (left []engine.StepSpec) {
	gone, removing := map[string]bool{}, false
	for i, step := range steps {
		backup, needsBackup := backupFor(step)
		switch {
		case step.Of != "" && gone[step.Of]:
			removing = removing || IsFault(step)
			gone[step.Label] = true
			continue
		case IsFault(step):
			removing = !slices.Contains(keep, i) || needsBackup && !slices.ContainsFunc(left, func(o engine.StepSpec) bool {
				return o.Verb == backup.Verb && o.Target.String() == backup.Target.String()
			})
		case step.Verb == verb.Converge:
			removing = removing && (len(left) == 0 || left[len(left)-1].Verb == verb.Converge)
		case step.Verb != verb.Wait:
			removing = false
		}
		if gone[step.Label] = removing; !removing {
			left = append(left, step)
		}
	}
	return left
}

// simplify replaces one step by simpler ones as long as the plan fails.
func simplify(steps []engine.StepSpec, i int, shortest faults.Duration, fails func([]engine.StepSpec) (bool, error)) (
	[]engine.StepSpec, error) {
	for _, simpler := range slices.Concat(withoutEach(steps[i].Target.Nodes), []func(*engine.StepSpec) bool{withPower,
		func(step *engine.StepSpec) bool { step.For /= 2; return step.For >= shortest }}) {
		for next := slices.Clone(steps); IsFault(next[i]) && simpler(&next[i]); next = slices.Clone(steps) {
			bad, err := fails(next)
			if err != nil {
				return steps, err
			}
			if !bad {
				break
			}
			steps = next
		}
	}
	return steps, nil
}

// withoutEach returns a function for each node that spares it, if the step has enough other victims.
func withoutEach(nodes []cluster.NodeID) (all []func(*engine.StepSpec) bool) {
	for _, id := range nodes {
		all = append(all, func(step *engine.StepSpec) bool {
			d, _ := faults.Lookup(step.Verb)
			had := step.Target.Nodes
			step.Target.Nodes = slices.DeleteFunc(slices.Clone(had), func(o cluster.NodeID) bool { return o == id })
			return slices.Contains(had, id) && len(had) > max(1, d.MinVictims)
		})
	}
	return all
}

// withPower makes a plain crash of one with a power failure.
func withPower(step *engine.StepSpec) bool {
	a := ArgsOf(*step)
	had := a.PowerFailure
	a.PowerFailure, a.Keep = false, nil
	step.Args = a.JSON()
	return had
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
