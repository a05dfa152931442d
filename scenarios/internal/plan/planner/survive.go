package planner

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	// inFlight is how long a packet can take between two nodes without a fault.
	inFlight = faults.Duration(60 * time.Millisecond)
	// comeBack is how long a node needs to be of use again after a fault.
	comeBack = faults.Duration(4 * time.Second)
	// copies is how many nodes it takes to outvote one whose store or clock is wrong.
	copies = 3
)

// Survives reports whether the server promises to survive one more step of a timeline.
func (s Space) Survives(before []engine.StepSpec, next engine.StepSpec) bool {
	before = byVictim(before...)
	for _, step := range byVictim(next) {
		if !s.survivesOne(before, step) {
			return false
		}
		before = append(before, step)
	}
	return true
}

// byVictim splits the steps that take data or move clocks, so that each has one node and they can be counted.
func byVictim(steps ...engine.StepSpec) (all []engine.StepSpec) {
	for _, step := range steps {
		if len(step.Target.Nodes) < 2 || !has(step, faults.LosesData) && !has(step, faults.MovesClock) {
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

func (s Space) survivesOne(before []engine.StepSpec, next engine.StepSpec) bool {
	keepsData := s.Corrupts || s.restores(next) && s.keepsACopy(append(slices.Clone(before), next))
	return keepsData && s.keepsTime(before, next) &&
		!slices.ContainsFunc(before, func(o engine.StepSpec) bool { return mixUpDisks(o, next) || mixUpDisks(next, o) })
}

// restores reports whether the server gets back what a step takes from a node's disk.
func (s Space) restores(step engine.StepSpec) bool {
	server := s.Server.Server()
	if step.Verb == "wrong-disk" { // an empty disk belongs to no node
		return server.Promises(cluster.RefusesForeignStore) && !s.Forming
	}
	if !has(step, faults.LosesData) {
		return true
	}
	// The first meta leader adds its peers one by one. Without its disk the others may never elect another.
	if s.Forming && step.Verb != "damage" {
		return false
	}
	return server.Promises(cluster.RepairsStore) && len(s.hubs()) >= copies &&
		!slices.ContainsFunc(s.Objects, func(o Object) bool { return o.Replicas == 1 })
}

// keepsACopy reports whether some node still has everything. Two damaged nodes depend on the third.
// It may only be killed afterwards: any earlier fault could keep it from being current.
func (s Space) keepsACopy(all []engine.StepSpec) bool {
	lost := slices.DeleteFunc(slices.Clone(all), func(x engine.StepSpec) bool { return !has(x, faults.LosesData) })
	if len(lost) < 2 {
		return true
	}
	stopped := max(stoppedBy(lost[0]), stoppedBy(lost[1]))
	return len(lost) == 2 && !s.Forming && !slices.ContainsFunc(all, func(x engine.StepSpec) bool {
		return x.Verb != "damage" && (x.Verb != "kill" || *x.At < stopped+inFlight)
	})
}

// stoppedBy returns when the victim of a step has certainly stopped storing messages.
func stoppedBy(step engine.StepSpec) faults.Duration {
	if ArgsOf(step).Graceful {
		return *step.At + step.For
	}
	return *step.At
}

// keepsTime reports whether the right clocks outvote the wrong ones.
func (s Space) keepsTime(before []engine.StepSpec, next engine.StepSpec) bool {
	// A node that ran with a clock that was behind may remove expired messages late.
	if s.TimelyAging && has(next, faults.MovesClock) && next.Verb != "clock-forward" {
		return false
	}
	// It takes both other nodes to outvote a clock by which messages expire.
	expires := func(x engine.StepSpec) bool {
		return s.MaxAge > 0 && x.Verb == "clock-forward" && time.Duration(ArgsOf(x).Offset) > s.MaxAge
	}
	if expires(next) && !s.Server.Server().Promises(cluster.GuardsClock) {
		return false
	}
	return !slices.ContainsFunc(before, func(o engine.StepSpec) bool {
		twoClocks := has(o, faults.MovesClock) && has(next, faults.MovesClock)
		return elsewhere(o, next) && (twoClocks || expires(o) || expires(next))
	})
}

// mixUpDisks reports whether a may copy a disk that b has emptied, or b may begin and end on different
// disks.
func mixUpDisks(a, b engine.StepSpec) bool {
	d, _ := faults.Lookup(b.Verb)
	failing := d.Group == "disk" && !d.Has(faults.EndsProcess)
	return a.Verb == "wrong-disk" && (d.Has(faults.LosesData) || failing && Overlap(a, b))
}

// Overlap reports whether two steps of a timeline are in force at the same moment, or nearly so.
func Overlap(a, b engine.StepSpec) bool {
	return *a.At < *b.At+b.For+comeBack && *b.At < *a.At+a.For+comeBack
}

// elsewhere reports whether two faults overlap on different nodes. Of the two ends of a link that is
// cut the first counts: the cluster keeps its quorum.
func elsewhere(a, b engine.StepSpec) bool {
	x, y := a.Target.Nodes, b.Target.Nodes
	return len(x) > 0 && len(y) > 0 && x[0] != y[0] && Overlap(a, b)
}
