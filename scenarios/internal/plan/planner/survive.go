package planner

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// This file decides which combinations of faults a timeline may contain.
//
// Some combinations defeat any correct server. For example, wiping every replica loses acknowledged
// messages, and two clocks that are wrong together outvote the third. A run that failed this way
// would be a false positive, so the planner omits a step unless the server promises to survive it
// together with the earlier steps.
//
// The steps must have a start time (At).

const (
	// inFlight is the longest that a packet takes between two nodes when no fault is active.
	inFlight = faults.Duration(60 * time.Millisecond)
	// recoveryTime is how long a node needs after a fault before it is useful again.
	recoveryTime = faults.Duration(4 * time.Second)
	// minToOutvote is the smallest cluster that can outvote a node with a bad store or clock.
	minToOutvote = 3
)

// Survives reports whether the server promises to survive next in addition to the steps in before.
func (s Space) Survives(before []engine.StepSpec, next engine.StepSpec) bool {
	before = splitByVictim(before...)
	for _, step := range splitByVictim(next) {
		if !s.survivesOne(before, step) {
			return false
		}
		before = append(before, step)
	}
	return true
}

// splitByVictim replaces each step that loses data or moves the clock on several nodes with one
// step per node, so that counting steps counts victims.
func splitByVictim(steps ...engine.StepSpec) (all []engine.StepSpec) {
	for _, step := range steps {
		if len(step.Target.Nodes) < 2 || !hasTrait(step, faults.LosesData) && !hasTrait(step, faults.MovesClock) {
			all = append(all, step)
			continue
		}
		for _, id := range step.Target.Nodes {
			step.Target = on(id)
			all = append(all, step)
		}
	}
	return all
}

// survivesOne is Survives for steps that have been split by victim.
func (s Space) survivesOne(before []engine.StepSpec, next engine.StepSpec) bool {
	keepsData := s.Corrupts || s.canRecoverDisk(next) && s.keepsACopy(append(slices.Clone(before), next))
	return keepsData && s.keepsTime(before, next) &&
		!slices.ContainsFunc(before, func(o engine.StepSpec) bool { return mixUpDisks(o, next) || mixUpDisks(next, o) })
}

// canRecoverDisk reports whether the server promises to recover from what step does to a node's
// disk. It is true for steps that lose no data.
func (s Space) canRecoverDisk(step engine.StepSpec) bool {
	server := s.Server.Server()
	if step.Verb == "wrong-disk" { // while the cluster forms, an empty disk belongs to no node yet
		return server.Promises(cluster.RefusesForeignStore) && !s.Forming
	}
	if !hasTrait(step, faults.LosesData) {
		return true
	}
	// The first meta leader adds its peers one by one. If it loses its disk meanwhile, the other
	// nodes may never elect a leader.
	if s.Forming && step.Verb != "damage" {
		return false
	}
	return server.Promises(cluster.RepairsStore) && len(s.hubs()) >= minToOutvote &&
		!slices.ContainsFunc(s.Objects, func(o Object) bool { return o.Replicas == 1 })
}

// keepsACopy reports whether some node is certain to still have all the data after these steps.
//
// One data loss is always allowed. With two, everything depends on the third node being up to date,
// and any earlier fault could have made it lag. So both losses must be "damage", and the only other
// faults allowed are kills that start after both victims have stopped and their last packets have
// arrived.
func (s Space) keepsACopy(all []engine.StepSpec) bool {
	lost := slices.DeleteFunc(slices.Clone(all), func(x engine.StepSpec) bool { return !hasTrait(x, faults.LosesData) })
	if len(lost) < 2 {
		return true
	}
	stopped := max(stoppedBy(lost[0]), stoppedBy(lost[1]))
	return len(lost) == 2 && !s.Forming && !slices.ContainsFunc(all, func(x engine.StepSpec) bool {
		return x.Verb != "damage" && (x.Verb != "kill" || *x.At < stopped+inFlight)
	})
}

// stoppedBy returns the time by which the step's victim has certainly stopped storing messages.
func stoppedBy(step engine.StepSpec) faults.Duration {
	if ArgsOf(step).Graceful {
		return *step.At + step.For
	}
	return *step.At
}

// keepsTime reports whether the correct clocks still outvote the wrong ones if next is added.
func (s Space) keepsTime(before []engine.StepSpec, next engine.StepSpec) bool {
	// A node whose clock was behind may remove expired messages late.
	if s.TimelyAging && hasTrait(next, faults.MovesClock) && next.Verb != "clock-forward" {
		return false
	}
	// A clock that jumps past MaxAge would expire messages. It takes both other nodes to outvote that
	// clock, so no other node may have a fault at the same time.
	expires := func(x engine.StepSpec) bool {
		return s.MaxAge > 0 && x.Verb == "clock-forward" && time.Duration(ArgsOf(x).Offset) > s.MaxAge
	}
	if expires(next) && !s.Server.Server().Promises(cluster.GuardsClock) {
		return false
	}
	return !slices.ContainsFunc(before, func(o engine.StepSpec) bool {
		twoClocks := hasTrait(o, faults.MovesClock) && hasTrait(next, faults.MovesClock)
		return overlapElsewhere(o, next) && (twoClocks || expires(o) || expires(next))
	})
}

// mixUpDisks reports whether a is a wrong-disk fault that conflicts with b. Either b loses data, so
// a might copy a disk that b has emptied, or b is an overlapping disk fault, which might begin on
// one disk and end on another.
func mixUpDisks(a, b engine.StepSpec) bool {
	d, _ := faults.Lookup(b.Verb)
	failing := d.Group == "disk" && !d.Has(faults.EndsProcess)
	return a.Verb == "wrong-disk" && (d.Has(faults.LosesData) || failing && Overlap(a, b))
}

// Overlap reports whether two timeline steps are active at the same time, counting the time that a
// node needs to recover after each.
func Overlap(a, b engine.StepSpec) bool {
	return *a.At < *b.At+b.For+recoveryTime && *b.At < *a.At+a.For+recoveryTime
}

// overlapElsewhere reports whether two faults overlap in time on different nodes. Only the first
// node of each target counts: a cut link names two nodes, but leaves the cluster its quorum.
func overlapElsewhere(a, b engine.StepSpec) bool {
	x, y := a.Target.Nodes, b.Target.Nodes
	return len(x) > 0 && len(y) > 0 && x[0] != y[0] && Overlap(a, b)
}
