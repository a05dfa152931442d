package planner

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// This file reduces a failing fault schedule, so that the report shows only the faults that matter. A schedule is a
// list of steps: faults, operator actions and engine commands such as waits. A step's Label names it, and Of refers to
// an earlier step's label, as a heal does to its fault. A fault's victims are the nodes that it hits.

// Shrink looks for a smaller schedule that still fails. It first removes as many faults and
// operator actions as it can, then simplifies each remaining one, without reducing a duration below
// shortest.
//
// fails runs a candidate and reports whether it still fails. If fails returns an error, Shrink
// returns that error and the smallest failing schedule so far.
func Shrink(steps []engine.StepSpec, shortest time.Duration, fails func([]engine.StepSpec) (bool, error)) (
	[]engine.StepSpec, error) {
	var removable []int
	for i, step := range steps {
		if IsFault(step) {
			removable = append(removable, i)
		}
	}
	needed, err := Reduce(removable, func(keep []int) (bool, error) { return fails(keepFaults(steps, keep)) })
	steps = keepFaults(steps, needed)
	for i := 0; i < len(steps) && err == nil; i++ {
		steps, err = simplify(steps, i, faults.Duration(shortest), fails)
	}
	return steps, err
}

// IsFault reports whether a step is a fault or an operator action, as opposed to an engine step
// such as a wait.
func IsFault(step engine.StepSpec) bool {
	_, ok := faults.Lookup(step.Verb)
	return ok
}

// keepFaults removes the faults whose indexes are not in keep. It also removes the steps that
// depend on a removed fault (its heal, or a restore whose backup is gone) and the waits that follow
// it.
//
// Other steps stay. In particular, a wait for convergence is removed only if it has become
// redundant, because a schedule without it could fail for an unrelated reason. For example, removing the kill from
// [pause, wait, kill, wait, converge] leaves [pause, wait, converge].
func keepFaults(steps []engine.StepSpec, keep []int) (kept []engine.StepSpec) {
	followsRemovedFault := false // true from a removed fault until the next step that is kept
	removedLabels := map[string]bool{}
	for i, step := range steps {
		if step.Of != "" && removedLabels[step.Of] { // it refers to a removed step
			followsRemovedFault = followsRemovedFault || IsFault(step)
			removedLabels[step.Label] = true
			continue
		}
		remove := false
		switch {
		case IsFault(step):
			remove = !slices.Contains(keep, i) || lacksBackup(step, kept)
		case step.Verb == verb.Converge:
			redundant := len(kept) == 0 || kept[len(kept)-1].Verb == verb.Converge
			remove = followsRemovedFault && redundant
		case step.Verb == verb.Wait:
			remove = followsRemovedFault
		}
		followsRemovedFault = remove
		removedLabels[step.Label] = remove
		if !remove {
			kept = append(kept, step)
		}
	}
	return kept
}

// lacksBackup reports whether step needs a backup that none of the earlier steps takes.
func lacksBackup(step engine.StepSpec, earlier []engine.StepSpec) bool {
	backup, needed := backupFor(step)
	return needed && !slices.ContainsFunc(earlier, func(o engine.StepSpec) bool {
		return o.Verb == backup.Verb && o.Target.String() == backup.Target.String()
	})
}

// simplify tries to simplify steps[i] in three ways: by sparing victims, by dropping a power
// failure, and by halving the duration. It repeats each for as long as the schedule still fails. A
// simplification modifies the step, and reports whether the result is worth trying.
func simplify(steps []engine.StepSpec, i int, shortest faults.Duration, fails func([]engine.StepSpec) (bool, error)) (
	[]engine.StepSpec, error) {
	if !IsFault(steps[i]) {
		return steps, nil
	}
	halveDuration := func(step *engine.StepSpec) bool {
		step.For /= 2
		return step.For >= shortest
	}
	simplifications := append(victimRemovers(steps[i].Target.Nodes), dropPowerFailure, halveDuration)
	for _, apply := range simplifications {
		for {
			next := slices.Clone(steps)
			if !apply(&next[i]) {
				break
			}
			stillFails, err := fails(next)
			if err != nil {
				return steps, err
			}
			if !stillFails {
				break
			}
			steps = next
		}
	}
	return steps, nil
}

// victimRemovers returns one simplification per node, which removes that node from a step's
// victims. It reports false if the node is already gone or too few victims would remain.
func victimRemovers(nodes []cluster.NodeID) (all []func(*engine.StepSpec) bool) {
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

// dropPowerFailure turns a crash with a power failure into a plain crash, and reports whether the
// step had a power failure.
func dropPowerFailure(step *engine.StepSpec) bool {
	a := ArgsOf(*step)
	had := a.PowerFailure
	a.PowerFailure, a.Keep = false, nil // Keep applies only to a power failure
	step.Args = a.JSON()
	return had
}

// Reduce minimizes a failing list, in the manner of delta debugging. It tries removing each half,
// then ever smaller chunks, until removing any single element makes the failure disappear. On an
// error it returns the smallest failing list so far.
func Reduce[T any](list []T, fails func([]T) (bool, error)) ([]T, error) {
	for size := (len(list) + 1) / 2; size > 0; {
		removed := false
		for from := 0; from < len(list); {
			rest := slices.Delete(slices.Clone(list), from, min(from+size, len(list)))
			stillFails, err := fails(rest)
			switch {
			case err != nil:
				return list, err
			case stillFails:
				list = rest
				removed = true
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
