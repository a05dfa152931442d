package explore

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

// This file injects aimed faults: faults that are triggered by a Raft event (a [raft.Moment]) and not by the
// clock. A fault at a random time rarely falls into a window as short as the one between a vote and the new
// leader's first append.
//
// An aim describes one such fault, for example "200 µs after a node is elected, kill that node". A tactic is a
// sequence of aims; tactics.go generates tactics. During a run, the Raft monitor passes each event to
// [tactic.see]. When an event triggers an aim, the player interrupts the simulation and calls [tactic.resolve],
// which adds an ordinary step with a fixed time and fixed nodes to the run. A finding therefore contains no
// aims, and is replayed and shrunk like any other.

const (
	// minAimedFault is the minimum duration of an aimed fault.
	minAimedFault = faults.Duration(100 * time.Millisecond)
	// groupTimeout is how long a tactic waits for its first trigger in the preferred kind of Raft group before it
	// accepts any group.
	groupTimeout = Offset(1500 * time.Millisecond)
	// triggerTimeout is how long a tactic waits for its next trigger before it is replaced.
	triggerTimeout = Offset(election + 2*time.Second)
)

// An aim is a fault or an operator action that waits for a Raft event, and targets the nodes that have a given
// role in that event.
type aim struct {
	at           []raft.Kind // the kinds of event that trigger the aim
	skip         int         // number of matching events to ignore first
	role         role
	verb         string
	delay, hold  time.Duration // time from the event to the fault, and the fault's duration
	endsPrevious bool          // ignore events of the previous aim's victims, and end their fault early
	inAnyGroup   bool          // accept an event from any Raft group
	optional     bool          // later aims may trigger before this one
}

// A role selects an aim's victims relative to the triggering event.
type role uint8

const (
	actor        role = iota // the node that caused the event; see [raft.Kind]
	peer                     // the actor's counterpart in the event, or else a random other member
	actorAndPeer             // the actor and its peer
	bystander                // a random member other than the actor
	minority                 // the actor and as many other members as still leave a quorum
	survivors                // all members except the previous aim's victims
)

// A tactic is a sequence of aims, with the state of its execution in one run.
type tactic struct {
	aims  []aim  // not yet triggered
	from  Offset // earlier events trigger nothing
	group string // prefix of the Raft group's name, narrowed to one group by the first fault; "" for any
	space planner.Space
	rng   *rand.Rand
	next  func(now Offset) // replaces the aims with new random aims; nil if there are no more

	details []string        // log lines and file changes seen in this run, sorted
	trigger *raft.Moment    // the event that has triggered an aim and awaits resolve
	aimed   int             // index in aims of the triggered aim
	last    engine.StepSpec // the step that the previous aim produced
}

// due reports whether an aim has triggered and [tactic.resolve] must be called. t may be nil.
func (t *tactic) due() bool { return t != nil && t.trigger != nil }

// see checks whether event m triggers the next aim. It also replaces a tactic that has finished or timed out.
func (t *tactic) see(m raft.Moment, now Offset) {
	if t.trigger != nil {
		return
	}
	routine := t.remember(m)
	if routine || now < t.from {
		return
	}
	if t.next != nil && (len(t.aims) == 0 && now > end(t.last) || now > t.from+triggerTimeout) {
		t.next(now)
		return
	}
	for i := range t.aims {
		a := &t.aims[i]
		if t.suits(*a, m, now) {
			if a.skip--; a.skip < 0 {
				t.trigger, t.aimed = &m, i
			}
		}
		if t.trigger != nil || !a.optional {
			return
		}
	}
}

// remember records a log line or a file change, and reports whether the run has seen one like it before. Only
// first occurrences trigger aims, so that a rare line is as likely a trigger as a frequent line.
func (t *tactic) remember(m raft.Moment) (routine bool) {
	if m.Detail == "" {
		return false
	}
	if m.Kind == raft.LogLine {
		m.Detail = particulars.ReplaceAllString(m.Detail, "")
	}
	i, seen := slices.BinarySearch(t.details, m.Detail)
	if !seen {
		t.details = slices.Insert(t.details, i, m.Detail)
	}
	return seen
}

// suits reports whether event m matches the trigger of a.
func (t *tactic) suits(a aim, m raft.Moment, now Offset) bool {
	if !slices.Contains(a.at, m.Kind) {
		return false
	}
	anyGroup := a.inAnyGroup || t.last.At == nil && now > t.from+groupTimeout
	if !anyGroup && !strings.HasPrefix(m.Group, t.group) {
		return false
	}
	spared := a.endsPrevious && t.hit(m.Node)
	return !spared
}

func (t *tactic) id(node int) cluster.NodeID { return t.space.Topology.Nodes()[node].ID }

// hit reports whether node is a victim of the previous aim.
func (t *tactic) hit(node int) bool { return slices.Contains(t.last.Target.Nodes, t.id(node)) }

// resolve turns the triggered aim into a step, and adds the step to the run and its injector. If the step is
// invalid, comes too late, conflicts with another step or is more than the server promises to survive, the aim
// stays in the list and waits for its next trigger.
func (t *tactic) resolve(run *Run, in *injector, now Offset, running func(node int) bool) {
	a, m := t.aims[t.aimed], *t.trigger
	t.trigger = nil
	at := faults.Duration((time.Duration(now) + a.delay).Truncate(time.Microsecond) + time.Microsecond)
	left := faults.Duration(run.FaultsFor) - at
	step, ok := t.step(a, m, running)
	if step.At = &at; !isAction(a.verb) {
		step.For = min(left, max(minAimedFault, faults.Duration(a.hold)))
	}
	if !ok || left < minAimedFault || run.checkStep(step, t.space.Topology) != nil ||
		!t.space.Survives(run.Steps, step) || len(fitting(run.Steps, []engine.StepSpec{step})) == 0 {
		return
	}
	run.Steps = slices.Clone(run.Steps)
	if a.endsPrevious {
		t.relieve(run, in, at)
	}
	i := slices.IndexFunc(run.Steps, func(o engine.StepSpec) bool { return *o.At > at })
	if i < 0 {
		i = len(run.Steps)
	}
	run.Steps = slices.Insert(run.Steps, i, step)
	in.add([]engine.StepSpec{step})
	if t.aims, t.last, t.from = slices.Delete(t.aims, t.aimed, t.aimed+1), step, Offset(at); t.group != "" {
		t.group = m.Group
	}
}

func isAction(verb string) bool {
	d, _ := faults.Lookup(verb)
	return d.Group == faults.GroupOperator
}

// step returns the step for aim a at event m, without its start time and duration. An operator action applies
// to the stream, consumer or meta group of the event. ok is false if there is nothing to target.
func (t *tactic) step(a aim, m raft.Moment, running func(node int) bool) (step engine.StepSpec, ok bool) {
	var nodes []cluster.NodeID
	for _, n := range t.victims(a, m) {
		if n != raft.Nobody && running(n) && !slices.Contains(nodes, t.id(n)) {
			nodes = append(nodes, t.id(n))
		}
	}
	if !isAction(a.verb) {
		return engine.StepSpec{Verb: a.verb, Target: faults.Target{Nodes: nodes}, Args: t.args(a.verb).JSON()},
			len(nodes) > 0
	}
	step, ok = t.space.Action(t.rng, a.verb, planner.Object{Replicas: len(m.Members),
		Target: faults.Target{Account: m.Asset.Account, Stream: m.Asset.Stream, Consumer: m.Asset.Consumer}})
	if removesNode(step) && len(nodes) > 0 {
		step.Target.Nodes = nodes[:1]
	}
	return step, ok && (m.Asset.Stream != "" || m.Group == raft.MetaGroup)
}

// relieve ends the previous aim's fault early, at the given time. It finds the step in the run and in the
// injector by its At pointer, which all copies of a step share.
func (t *tactic) relieve(run *Run, in *injector, at faults.Duration) {
	i := slices.IndexFunc(run.Steps, func(o engine.StepSpec) bool { return o.At == t.last.At })
	if i < 0 || !isDirect(t.last) || at < *t.last.At+minAimedFault || Offset(at) >= end(t.last) {
		return
	}
	run.Steps[i].For = at - *t.last.At
	for j, c := range in.changes {
		if c.end && c.fault.At == t.last.At {
			in.changes[j].at = Offset(at)
		}
	}
}

// victims returns the indexes of the nodes that a targets at event m. They may include raft.Nobody.
func (t *tactic) victims(a aim, m raft.Moment) []int {
	others := slices.DeleteFunc(shuffled(t.rng, m.Members), func(n int) bool { return n == m.Node })
	switch {
	case a.verb == "cut-links" && m.Peer != raft.Nobody && m.Peer != m.Node:
		return []int{m.Node, m.Peer}
	case a.verb == "cut-links":
		return append([]int{m.Node}, others[:min(1, len(others))]...)
	case a.role == peer && m.Peer != raft.Nobody:
		return []int{m.Peer}
	case a.role == actorAndPeer:
		return []int{m.Node, m.Peer}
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
	if fixed, ok := t.space.FixedArgs[verb]; ok {
		return fixed
	}
	args := planner.BaseArgs(verb)
	if verb == "power-failure" {
		args.Keep = new(pick(t.rng, []int{0, halfKept}))
	}
	return args
}
