// Package planner draws random steps, and makes failing plans smaller. Exploration, random-faults,
// soak and the key random of an experiment all use it.
//
//	Space ──┬── Sequence: one fault after the other, aimed by role ──┬── []engine.StepSpec ── Shrink
//	        └── Timeline: faults that overlap, on named nodes ───────┘
//
// A definition's traits and kind of target say how it is drawn, so a new one needs no change here
// unless it has parameters without a default.
package planner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// A Space is all that a plan may be drawn from.
type Space struct {
	Topology cluster.Topology
	Server   cluster.Kind
	Verbs    []string // names of [faults.Catalogue]
	Objects  []Object // that operator actions and roles may aim at

	QuorumLoss bool // faults may hit a majority
	Converge   bool // a sequence waits for convergence after every fault, and not only after some
}

// An Object is a stream or a consumer of the plan.
type Object struct {
	faults.Target
	Replicas int // 0 if it is not known, or changes
}

// Check returns why one of the verbs cannot be drawn.
func (s Space) Check() error {
	for _, verb := range s.Verbs {
		d, ok := faults.Lookup(verb)
		if !ok {
			return fmt.Errorf("no fault or operator action is called %q", verb)
		}
		if why := s.lacks(d); why != "" {
			return fmt.Errorf("%s cannot be drawn at random: %s", d.Name, why)
		}
	}
	return nil
}

// lacks returns why a definition cannot be drawn, or "".
func (s Space) lacks(d faults.Definition) string {
	switch {
	case leftOut[d.Name] != "":
		return leftOut[d.Name]
	case d.On == faults.OnNodes && len(s.sites(d.MinVictims)) == 0:
		return fmt.Sprintf("it needs a cluster of %d nodes", d.MinVictims)
	case d.On != faults.OnNodes && len(s.aims(d.On)) == 0:
		return fmt.Sprintf("the plan has no %s to aim at", d.On)
	}
	return ""
}

// leftOut are the definitions that are never drawn, with the reason.
var leftOut = map[string]string{
	"wipe": "it needs a node that is stopped already; use kill-and-wipe",
}

// definitions are those of the verbs that can be drawn, in their order.
func (s Space) definitions() (all []faults.Definition) {
	for _, verb := range s.Verbs {
		if d, ok := faults.Lookup(verb); ok && s.lacks(d) == "" {
			all = append(all, d)
		}
	}
	return all
}

// sites lists the clusters with at least so many members.
func (s Space) sites(members int) []cluster.Site {
	return slices.DeleteFunc(slices.Clone(s.Topology.Clusters), func(c cluster.Site) bool {
		return len(c.Members()) < max(1, members)
	})
}

// hasMetaGroup reports whether the hubs elect a meta leader.
func (s Space) hasMetaGroup() bool {
	return len(cluster.Topology{Clusters: s.Topology.Hubs()}.Members()) > 1
}

// aims lists the targets of a kind, apart from nodes.
func (s Space) aims(on faults.Object) (all []faults.Target) {
	if on == faults.OnGroup && s.hasMetaGroup() {
		all = append(all, faults.Target{})
	}
	for _, o := range s.Objects {
		if on == faults.OnStream && o.Consumer == "" || on == faults.OnConsumer && o.Consumer != "" ||
			on == faults.OnGroup && o.Replicas > 1 {
			all = append(all, o.Target)
		}
	}
	return all
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func upTo(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

// some draws n of the nodes, and keeps their order.
func some(rng *rand.Rand, ids []cluster.NodeID, n int) []cluster.NodeID {
	mixed := slices.Clone(ids)
	rng.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
	return slices.DeleteFunc(slices.Clone(ids), func(id cluster.NodeID) bool { return !slices.Contains(mixed[:n], id) })
}
