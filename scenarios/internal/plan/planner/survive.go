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
// A timeline is a random schedule whose faults may overlap. Each of its steps must have a start time (At), and is
// active from then for the duration For. A server's promises are the guarantees of its kind, such as membershipd's
// repair of a lost store from the other replicas.

const (
	// maxPacketDelay is the longest that a packet takes between two nodes when no fault is active.
	maxPacketDelay = faults.Duration(60 * time.Millisecond)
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
			step.Target = onNodes(id)
			all = append(all, step)
		}
	}
	return all
}

// survivesOne is Survives for steps that have been split by victim.
func (s Space) survivesOne(before []engine.StepSpec, next engine.StepSpec) bool {
	if !s.MayCorruptFiles { // if set, files may be damaged whatever the server promises
		if !s.canRecoverDisk(next) || !s.leavesIntactReplica(append(slices.Clone(before), next)) {
			return false
		}
	}
	conflicts := func(o engine.StepSpec) bool {
		return conflictsWithWrongDisk(o, next) || conflictsWithWrongDisk(next, o)
	}
	return s.clocksKeepMajority(before, next) && !slices.ContainsFunc(before, conflicts)
}

// canRecoverDisk reports whether the server promises to recover from what step does to a node's
// disk. It is true for steps that lose no data.
func (s Space) canRecoverDisk(step engine.StepSpec) bool {
	server := s.Server.Server()
	// "wrong-disk" starts a node on another node's data. While the nodes start for the first time (Forming), an empty
	// disk belongs to no node yet, so the server cannot refuse it.
	if step.Verb == "wrong-disk" {
		return server.Promises(cluster.RefusesForeignStore) && !s.Forming
	}
	if !hasTrait(step, faults.LosesData) {
		return true
	}
	// The first meta leader adds its peers one by one. If it loses its disk meanwhile, the other
	// nodes may never elect a leader. "damage" only corrupts a file of a stopped node.
	if s.Forming && step.Verb != "damage" {
		return false
	}
	// A repair needs other replicas to copy from, and enough nodes to outvote the damaged one.
	hasUnreplicated := slices.ContainsFunc(s.Objects, func(o Object) bool { return o.Replicas == 1 })
	return server.Promises(cluster.RepairsStore) && len(s.metaGroup()) >= minToOutvote && !hasUnreplicated
}

// leavesIntactReplica reports whether some node is certain to still have all the data after these steps.
//
// One data loss is always allowed. With two, everything depends on the third node being up to date,
// and any earlier fault could have made it lag. So both losses must be "damage", and the only other
// faults allowed are kills that start after both victims have stopped and their last packets have
// arrived.
func (s Space) leavesIntactReplica(all []engine.StepSpec) bool {
	lost := slices.DeleteFunc(slices.Clone(all), func(x engine.StepSpec) bool { return !hasTrait(x, faults.LosesData) })
	if len(lost) < 2 {
		return true
	}
	if len(lost) > 2 || s.Forming {
		return false
	}
	bothStoppedAt := max(stoppedBy(lost[0]), stoppedBy(lost[1]))
	for _, step := range all {
		lateKill := step.Verb == "kill" && *step.At >= bothStoppedAt+maxPacketDelay
		if step.Verb != "damage" && !lateKill {
			return false
		}
	}
	return true
}

// stoppedBy returns the time by which the step's victim has certainly stopped storing messages.
func stoppedBy(step engine.StepSpec) faults.Duration {
	if ArgsOf(step).Graceful { // a node keeps working while it shuts down
		return *step.At + step.For
	}
	return *step.At
}

// clocksKeepMajority reports whether the correct clocks still outvote the wrong ones if next is added.
func (s Space) clocksKeepMajority(before []engine.StepSpec, next engine.StepSpec) bool {
	// A node whose clock was behind may remove expired messages late, which NeedsTimelyExpiry forbids.
	if s.NeedsTimelyExpiry && hasTrait(next, faults.MovesClock) && next.Verb != "clock-forward" {
		return false
	}
	// A clock that jumps past MaxAge would expire messages. It takes both other nodes to outvote that
	// clock, so no other node may have a fault at the same time.
	expiresMessages := func(x engine.StepSpec) bool {
		return s.MaxAge > 0 && x.Verb == "clock-forward" && time.Duration(ArgsOf(x).Offset) > s.MaxAge
	}
	if expiresMessages(next) && !s.Server.Server().Promises(cluster.GuardsClock) {
		return false
	}
	return !slices.ContainsFunc(before, func(o engine.StepSpec) bool {
		twoClocks := hasTrait(o, faults.MovesClock) && hasTrait(next, faults.MovesClock)
		return overlapOnDifferentNodes(o, next) && (twoClocks || expiresMessages(o) || expiresMessages(next))
	})
}

// conflictsWithWrongDisk reports whether a is a wrong-disk fault that conflicts with b. Either b
// loses data, so a might copy a disk that b has emptied, or b is an overlapping disk fault, which
// might begin on one disk and end on another.
func conflictsWithWrongDisk(a, b engine.StepSpec) bool {
	definition, _ := faults.Lookup(b.Verb)
	failsRunningDisk := definition.Group == "disk" && !definition.Has(faults.EndsProcess)
	return a.Verb == "wrong-disk" && (definition.Has(faults.LosesData) || failsRunningDisk && Overlap(a, b))
}

// Overlap reports whether two timeline steps are active at the same time, counting the time that a
// node needs to recover after each.
func Overlap(a, b engine.StepSpec) bool {
	return *a.At < *b.At+b.For+recoveryTime && *b.At < *a.At+a.For+recoveryTime
}

// overlapOnDifferentNodes reports whether two faults overlap in time on different nodes. Only the first
// node of each target counts: a cut link names two nodes, but leaves the cluster its quorum.
func overlapOnDifferentNodes(a, b engine.StepSpec) bool {
	x, y := a.Target.Nodes, b.Target.Nodes
	return len(x) > 0 && len(y) > 0 && x[0] != y[0] && Overlap(a, b)
}
