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

const (
	// shortestHold is how long an aimed fault lasts at least.
	shortestHold = faults.Duration(100 * time.Millisecond)
	// patience is how long a tactic waits for its kind of group. Then it takes any.
	patience = Offset(1500 * time.Millisecond)
	// longestWait is how long a tactic waits for its next moment. Then another one takes its place.
	longestWait = Offset(election + 2*time.Second)
)

// An aim is a fault or an operator action that waits for a moment of Raft, and hits a role.
type aim struct {
	at          []raft.Kind
	skip        int // so many such moments pass first
	role        role
	verb        string
	delay, hold time.Duration
	relieves    bool // it spares the last victims, and ends their fault
	roams       bool // it takes a moment of any group
	optional    bool // the aim after it does not wait for it
}

// A role is the part that nodes play in a moment.
type role uint8

const (
	actor     role = iota // see [raft.Kind]
	peer                  // of the actor
	couple                // both
	bystander             // some other member
	minority              // the actor, and as many other members as leave a quorum
	survivors             // all members but the last victims
)

// A tactic makes ordinary steps of its aims while a run is played, one after the other. So a
// finding needs no aims to be replayed or shrunk.
type tactic struct {
	aims  []aim
	from  Offset
	group string // how the group's name begins; each hit settles the rest, unless it is ""
	space planner.Space
	rng   *rand.Rand
	next  func(now Offset) // draws other aims in place of these; nil for none

	details []string        // of the run's log lines and file changes, sorted
	sighted *raft.Moment    // until it is resolved
	aimed   int             // the aim that it is for
	last    engine.StepSpec // that an aim has become
}

// due reports whether a moment has come. A run without a tactic has none.
func (t *tactic) due() bool { return t != nil && t.sighted != nil }

// see takes a moment of a run.
func (t *tactic) see(m raft.Moment, now Offset) {
	if t.sighted != nil {
		return
	}
	routine := t.remember(m)
	if routine || now < t.from {
		return
	}
	if t.next != nil && (len(t.aims) == 0 && now > end(t.last) || now > t.from+longestWait) {
		t.next(now)
		return
	}
	for i := range t.aims {
		a := &t.aims[i]
		if t.suits(*a, m, now) {
			if a.skip--; a.skip < 0 {
				t.sighted, t.aimed = &m, i
			}
		}
		if t.sighted != nil || !a.optional {
			return
		}
	}
}

// remember notes a log line or a file change, and reports whether the run has had such a one before. So an
// aim hits a rare kind as often as a frequent one.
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

func (t *tactic) suits(a aim, m raft.Moment, now Offset) bool {
	if !slices.Contains(a.at, m.Kind) {
		return false
	}
	anyGroup := a.roams || t.last.At == nil && now > t.from+patience
	if !anyGroup && !strings.HasPrefix(m.Group, t.group) {
		return false
	}
	spared := a.relieves && t.hit(m.Node)
	return !spared
}

func (t *tactic) id(node int) cluster.NodeID { return t.space.Topology.Nodes()[node].ID }

// hit reports whether a node is one of the last victims.
func (t *tactic) hit(node int) bool { return slices.Contains(t.last.Target.Nodes, t.id(node)) }

// resolve adds the step for the moment that has come to a run and its injector. If the server need
// not survive that step, the aim waits for its next moment.
func (t *tactic) resolve(run *Run, in *injector, now Offset, running func(node int) bool) {
	a, m := t.aims[t.aimed], *t.sighted
	t.sighted = nil
	at := faults.Duration((time.Duration(now) + a.delay).Truncate(time.Microsecond) + time.Microsecond)
	left := faults.Duration(run.FaultsFor) - at
	step, ok := t.step(a, m, running)
	if step.At = &at; !isAction(a.verb) {
		step.For = min(left, max(shortestHold, faults.Duration(a.hold)))
	}
	if !ok || left < shortestHold || run.checkStep(step, t.space.Topology) != nil ||
		!t.space.Survives(run.Steps, step) || len(fitting(run.Steps, []engine.StepSpec{step})) == 0 {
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
	if t.aims, t.last, t.from = slices.Delete(t.aims, t.aimed, t.aimed+1), step, Offset(at); t.group != "" {
		t.group = m.Group
	}
}

func isAction(verb string) bool {
	d, _ := faults.Lookup(verb)
	return d.Group == faults.GroupOperator
}

// step returns what an aim does at a moment, without times. An operator action is about the moment's group.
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
	if retires(step) && len(nodes) > 0 {
		step.Target.Nodes = nodes[:1]
	}
	return step, ok && (m.Asset.Stream != "" || m.Group == raft.MetaGroup)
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
	case a.verb == "cut-links" && m.Peer != raft.Nobody && m.Peer != m.Node:
		return []int{m.Node, m.Peer}
	case a.verb == "cut-links":
		return append([]int{m.Node}, others[:min(1, len(others))]...)
	case a.role == peer && m.Peer != raft.Nobody:
		return []int{m.Peer}
	case a.role == couple:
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
	if fixed, ok := t.space.Fixed[verb]; ok {
		return fixed
	}
	args := planner.Usual(verb)
	if verb == "power-failure" {
		args.Keep = new(pick(t.rng, []int{0, halfKept}))
	}
	return args
}
