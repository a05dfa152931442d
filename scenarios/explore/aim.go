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
// [tactic.observeEvent]. When an event triggers an aim, the player interrupts the simulation and calls
// [tactic.scheduleTriggered], which adds an ordinary step with a fixed time and fixed nodes to the run. A finding
// therefore contains no aims, and is replayed and shrunk like any other.
//
// For example, a tactic that deposes two leaders in a row could produce these steps. Times of type Offset count from
// the start of the run's fault phase.
//
//	1.000s  n1 is elected  aim 1: partition n1 until the fault phase ends
//	4.000s  n2 is elected  aim 2, with a delay of 2 ms and endsPrevious: at 4.002s, kill n2 and heal n1's partition

const (
	// minAimedFault is the minimum duration of an aimed fault.
	minAimedFault = faults.Duration(100 * time.Millisecond)
	// groupTimeout is how long a tactic waits for its first trigger in the preferred kind of Raft group before it
	// accepts any group.
	groupTimeout = Offset(1500 * time.Millisecond)
	// triggerTimeout is how long a tactic waits for its next trigger before it is replaced.
	triggerTimeout = Offset(maxElectionTimeout + 2*time.Second)
)

// An aim is a fault or an operator action that waits for a Raft event, and targets the nodes that have a given
// role in that event.
type aim struct {
	triggerKinds         []raft.Kind // the kinds of event that trigger the aim
	skipEvents           int         // number of matching events to ignore first
	role                 role
	verb                 string        // the name of the fault or operator action
	delay, faultDuration time.Duration // time from the event to the fault, and the fault's duration
	endsPrevious         bool          // ignore events of the previous aim's victims, and end their fault early
	inAnyGroup           bool          // accept an event from any Raft group
	optional             bool          // later aims may trigger before this one
}

// A role selects an aim's victims relative to the triggering event.
type role uint8

const (
	roleActor        role = iota // the node that caused the event; see [raft.Kind]
	rolePeer                     // the actor's counterpart in the event, or else a random other member
	roleActorAndPeer             // the actor and its peer
	roleBystander                // a random member other than the actor
	roleMinority                 // the actor and as many other members as still leave a quorum
	roleSurvivors                // all members except the previous aim's victims
)

// A tactic is a sequence of aims, with the state of its execution in one run.
type tactic struct {
	aims        []aim         // not yet triggered
	notBefore   Offset        // earlier events trigger nothing
	groupPrefix string        // prefix of the Raft group's name, narrowed to one group by the first fault; "" for any
	space       planner.Space // the steps that the cluster allows and must survive
	rng         *rand.Rand
	redrawAims  func(now Offset) // replaces the aims with new random aims; nil if there are no more

	seenDetails    []string        // log lines and file changes seen in this run, sorted
	trigger        *raft.Moment    // the event that has triggered an aim and awaits scheduleTriggered
	triggeredIndex int             // index in aims of the triggered aim
	previousStep   engine.StepSpec // the step that the previous aim produced
}

// hasTriggered reports whether an aim has triggered and [tactic.scheduleTriggered] must be called. t may be nil.
func (t *tactic) hasTriggered() bool { return t != nil && t.trigger != nil }

// observeEvent checks whether event m triggers the next aim. It also replaces a tactic that has finished or timed
// out.
func (t *tactic) observeEvent(m raft.Moment, now Offset) {
	if t.trigger != nil {
		return
	}
	seenBefore := t.remember(m)
	if seenBefore || now < t.notBefore {
		return
	}
	if t.redrawAims != nil { // once redrawAims is nil, there may be neither aims nor a previous step
		timedOut := now > t.notBefore+triggerTimeout
		finished := len(t.aims) == 0 && now > stepEnd(t.previousStep)
		if finished || timedOut {
			t.redrawAims(now)
			return
		}
	}
	for i := range t.aims {
		a := &t.aims[i]
		if t.matchesTrigger(*a, m, now) {
			a.skipEvents--
			if a.skipEvents < 0 {
				t.trigger = &m
				t.triggeredIndex = i
				return
			}
		}
		if !a.optional {
			return // later aims must wait for this one
		}
	}
}

// remember records a log line or a file change, and reports whether the run has seen one like it before. Only
// first occurrences trigger aims, so that a rare line is as likely a trigger as a frequent line.
func (t *tactic) remember(m raft.Moment) (seenBefore bool) {
	if m.Detail == "" {
		return false
	}
	if m.Kind == raft.LogLine {
		m.Detail = namesAndNumbers.ReplaceAllString(m.Detail, "")
	}
	i, seen := slices.BinarySearch(t.seenDetails, m.Detail)
	if !seen {
		t.seenDetails = slices.Insert(t.seenDetails, i, m.Detail)
	}
	return seen
}

// matchesTrigger reports whether event m matches the trigger of a.
func (t *tactic) matchesTrigger(a aim, m raft.Moment, now Offset) bool {
	if !slices.Contains(a.triggerKinds, m.Kind) {
		return false
	}
	isFirstAim := t.previousStep.At == nil
	anyGroup := a.inAnyGroup || isFirstAim && now > t.notBefore+groupTimeout
	if !anyGroup && !strings.HasPrefix(m.Group, t.groupPrefix) {
		return false
	}
	spared := a.endsPrevious && t.isPreviousVictim(m.Node)
	return !spared
}

func (t *tactic) nodeID(node int) cluster.NodeID { return t.space.Topology.Nodes()[node].ID }

// isPreviousVictim reports whether node is a victim of the previous aim.
func (t *tactic) isPreviousVictim(node int) bool {
	return slices.Contains(t.previousStep.Target.Nodes, t.nodeID(node))
}

// scheduleTriggered turns the triggered aim into a step, and adds the step to the run and its injector. If the step is
// invalid, comes too late, conflicts with another step or is more than the server promises to survive, the aim
// stays in the list and waits for its next trigger.
func (t *tactic) scheduleTriggered(run *Run, inj *injector, now Offset, running func(node int) bool) {
	a := t.aims[t.triggeredIndex]
	m := *t.trigger
	t.trigger = nil
	// Start at the next whole microsecond after the delay.
	at := faults.Duration((time.Duration(now) + a.delay).Truncate(time.Microsecond) + time.Microsecond)
	timeLeft := faults.Duration(run.FaultsFor) - at
	step, hasTarget := t.stepFor(a, m, running)
	step.At = &at
	if !isAction(a.verb) {
		step.For = min(timeLeft, max(minAimedFault, faults.Duration(a.faultDuration)))
	}
	if !hasTarget || timeLeft < minAimedFault || !t.mayAdd(run, step) {
		return
	}

	run.Steps = slices.Clone(run.Steps)
	if a.endsPrevious {
		t.endPrevious(run, inj, at)
	}
	run.Steps = insertByStartTime(run.Steps, step)
	inj.add([]engine.StepSpec{step})

	t.aims = slices.Delete(t.aims, t.triggeredIndex, t.triggeredIndex+1)
	t.previousStep = step
	t.notBefore = Offset(at)
	if t.groupPrefix != "" {
		t.groupPrefix = m.Group
	}
}

// mayAdd reports whether step is valid, survivable and free of conflicts together with the steps that run already has.
func (t *tactic) mayAdd(run *Run, step engine.StepSpec) bool {
	return run.checkStep(step, t.space.Topology) == nil && t.space.Survives(run.Steps, step) &&
		!conflictsWithAny(step, run.Steps)
}

// insertByStartTime inserts step before the first of steps that starts later.
func insertByStartTime(steps []engine.StepSpec, step engine.StepSpec) []engine.StepSpec {
	i := slices.IndexFunc(steps, func(o engine.StepSpec) bool { return *o.At > *step.At })
	if i < 0 {
		i = len(steps)
	}
	return slices.Insert(steps, i, step)
}

// isAction reports whether verb names an operator action, which unlike a fault has no duration.
func isAction(verb string) bool {
	d, _ := faults.Lookup(verb)
	return d.Group == faults.GroupOperator
}

// stepFor returns the step for aim a at event m, without its start time and duration. An operator action applies
// to the stream, consumer or meta group of the event. ok is false if there is nothing to target.
func (t *tactic) stepFor(a aim, m raft.Moment, running func(node int) bool) (step engine.StepSpec, ok bool) {
	var nodes []cluster.NodeID
	for _, n := range t.victims(a, m) {
		if n != raft.UnknownNode && running(n) && !slices.Contains(nodes, t.nodeID(n)) {
			nodes = append(nodes, t.nodeID(n))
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

// endPrevious ends the previous aim's fault early, at the given time. It finds the step in the run and in the
// injector by its At pointer, which all copies of a step share.
func (t *tactic) endPrevious(run *Run, inj *injector, at faults.Duration) {
	i := slices.IndexFunc(run.Steps, func(o engine.StepSpec) bool { return o.At == t.previousStep.At })
	// Only a fault that the injector applies itself has an end that can be moved here. The harness runs the others.
	if i < 0 || !isDirect(t.previousStep) {
		return
	}
	tooEarly := at < *t.previousStep.At+minAimedFault
	alreadyEnded := Offset(at) >= stepEnd(t.previousStep)
	if tooEarly || alreadyEnded {
		return
	}
	run.Steps[i].For = at - *t.previousStep.At
	for j, c := range inj.changes { // the scheduled beginnings and ends of faults
		if c.end && c.fault.At == t.previousStep.At {
			inj.changes[j].at = Offset(at)
		}
	}
}

// victims returns the indexes of the nodes that a targets at event m. They may include raft.UnknownNode.
func (t *tactic) victims(a aim, m raft.Moment) []int {
	others := slices.DeleteFunc(shuffled(t.rng, m.Members), func(n int) bool { return n == m.Node })
	oneOther := others[:min(1, len(others))] // empty if the actor is the only known member
	hasPeer := m.Peer != raft.UnknownNode
	switch {
	// cut-links needs two nodes, whatever the role.
	case a.verb == "cut-links" && hasPeer && m.Peer != m.Node:
		return []int{m.Node, m.Peer}
	case a.verb == "cut-links":
		return append([]int{m.Node}, oneOther...)
	case a.role == rolePeer && hasPeer:
		return []int{m.Peer}
	case a.role == roleActorAndPeer:
		return []int{m.Node, m.Peer}
	case a.role == rolePeer, a.role == roleBystander:
		return oneOther
	// isolate also cuts its victims off from each other, so they would not form a minority. It hits only the actor.
	case a.role == roleMinority && a.verb != "isolate":
		largestMinority := max(1, len(others)/2) // 1 of 3 members, 2 of 5
		return append([]int{m.Node}, others[:largestMinority-1]...)
	case a.role == roleSurvivors:
		return slices.DeleteFunc(slices.Clone(m.Members), t.isPreviousVictim)
	}
	return []int{m.Node}
}

// args returns the parameters for a verb, based on the planner's usual ones.
func (t *tactic) args(verb string) planner.Args {
	args := planner.BaseArgs(verb)
	if verb == "power-failure" {
		args.Keep = new(pick(t.rng, []int{0, halfKept})) // percent of the unsynced data that survives
	}
	return args
}
