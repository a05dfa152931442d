//go:build !wasip1

package explore

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/planner"
	"github.com/unibus/unibus/scenarios/internal/raft"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	// shortestHold is how long an aimed fault lasts at least.
	shortestHold = faults.Duration(100 * time.Millisecond)
	// patience is how long a tactic waits for its kind of group. Then it takes any.
	patience = Offset(1500 * time.Millisecond)
)

// An aim is a fault that waits for a moment of Raft, and hits a role.
type aim struct {
	at          []raft.Kind
	skip        int // so many such moments pass first
	role        role
	verb        string
	delay, hold time.Duration
	relieves    bool // it spares the last victims, and ends their fault
}

// A role is the part that nodes play in a moment.
type role uint8

const (
	actor     role = iota // see [raft.Kind]
	peer                  // of the actor
	bystander             // some other member
	minority              // the actor, and as many other members as leave a quorum
	survivors             // all members but the last victims
)

// A tactic makes ordinary steps of its aims while a run is played, one after the other. So a
// finding needs no aims to be replayed or shrunk.
type tactic struct {
	aims  []aim
	from  Offset
	group string // how the group's name begins; the first hit settles the rest, unless it is ""
	space planner.Space
	rng   *rand.Rand

	sighted *raft.Moment    // the moment of the first aim, until it is resolved
	last    engine.StepSpec // that an aim has become
}

// due reports whether a moment has come. A run without a tactic has none.
func (t *tactic) due() bool { return t != nil && t.sighted != nil }

// see takes a moment of a run.
func (t *tactic) see(m raft.Moment, now Offset) {
	if len(t.aims) == 0 || t.sighted != nil || now < t.from {
		return
	}
	a, anyGroup := &t.aims[0], t.last.At == nil && now > t.from+patience
	if !slices.Contains(a.at, m.Kind) || !anyGroup && !strings.HasPrefix(m.Group, t.group) ||
		a.relieves && t.hit(m.Node) {
		return
	}
	if a.skip--; a.skip < 0 {
		t.sighted = &m
	}
}

func (t *tactic) id(node int) cluster.NodeID { return t.space.Topology.Nodes()[node].ID }

// hit reports whether a node is one of the last victims.
func (t *tactic) hit(node int) bool { return slices.Contains(t.last.Target.Nodes, t.id(node)) }

// resolve adds the step for the moment that has come to a run and its injector. If the server need
// not survive that step, the aim waits for its next moment.
func (t *tactic) resolve(run *Run, in *injector, now Offset, running func(node int) bool) {
	a, m := t.aims[0], *t.sighted
	t.sighted = nil
	at := faults.Duration((time.Duration(now) + a.delay).Truncate(time.Microsecond) + time.Microsecond)
	left := faults.Duration(run.FaultsFor) - at
	step := engine.StepSpec{Verb: a.verb, At: &at}
	if a.verb != "step-down" { // which needs no target for the meta group
		step.Args, step.For = t.args(a.verb).JSON(), min(left, max(shortestHold, faults.Duration(a.hold)))
		for _, n := range t.victims(a, m) {
			if n != raft.Nobody && running(n) && !slices.Contains(step.Target.Nodes, t.id(n)) {
				step.Target.Nodes = append(step.Target.Nodes, t.id(n))
			}
		}
		if len(step.Target.Nodes) == 0 {
			return
		}
	}
	if left < shortestHold || run.checkStep(step, t.space.Topology) != nil || !t.space.Survives(run.Steps, step) ||
		len(fitting(run.Steps, []engine.StepSpec{step})) == 0 {
		return
	}
	run.Steps = slices.Clone(run.Steps)
	if a.relieves {
		t.relieve(run, in, at)
	}
	i := slices.IndexFunc(run.Steps, func(o engine.StepSpec) bool { return *o.At > at })
	if i < 0 {
		i = len(run.Steps)
	}
	run.Steps = slices.Insert(run.Steps, i, step)
	in.add([]engine.StepSpec{step})
	if t.aims, t.last, t.from = t.aims[1:], step, Offset(at); t.group != "" {
		t.group = m.Group
	}
}

// relieve ends the last step early. Its copies share the pointer to its time.
func (t *tactic) relieve(run *Run, in *injector, at faults.Duration) {
	i := slices.IndexFunc(run.Steps, func(o engine.StepSpec) bool { return o.At == t.last.At })
	if i < 0 || !isDirect(t.last) || at < *t.last.At+shortestHold || Offset(at) >= end(t.last) {
		return
	}
	run.Steps[i].For = at - *t.last.At
	for j, c := range in.changes {
		if c.end && c.fault.At == t.last.At {
			in.changes[j].at = Offset(at)
		}
	}
}

func (t *tactic) victims(a aim, m raft.Moment) []int {
	others := slices.DeleteFunc(shuffled(t.rng, m.Members), func(n int) bool { return n == m.Node })
	switch {
	case a.verb == "cut-links":
		return append([]int{m.Node}, others[:min(1, len(others))]...)
	case a.role == peer && m.Peer != raft.Nobody:
		return []int{m.Peer}
	case a.role == peer, a.role == bystander:
		return others[:min(1, len(others))]
	case a.role == minority && a.verb != "isolate":
		return append([]int{m.Node}, others[:max(0, len(others)/2-1)]...)
	case a.role == survivors:
		return slices.DeleteFunc(slices.Clone(m.Members), t.hit)
	}
	return []int{m.Node}
}

func (t *tactic) args(verb string) planner.Args {
	if fixed, ok := t.space.Fixed[verb]; ok {
		return fixed
	}
	args := planner.Usual(verb)
	if verb == "power-failure" {
		args.Keep = new(pick(t.rng, []int{0, halfKept}))
	}
	return args
}
