package planner

import (
	"cmp"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// This file generates timelines, the random fault schedules that exploration runs. Each step of a timeline has a start
// time and a duration, so faults can overlap. Each timeline first picks a mix, which is a fault rate and a random
// subset of the verbs (the names of faults and operator actions) that the [Space] allows. It then picks faults from
// the mix at random intervals, and drops those that the server does not promise to survive.
//
// Stored seeds depend on the order of the random calls here, including those that a condition skips.

// minClockFaultDuration is the minimum duration of a clock fault. It is long enough for membershipd,
// which checks its clock ten times a second, to notice.
const minClockFaultDuration = faults.Duration(250 * time.Millisecond)

// A mix is the set of faults that one timeline uses, and their rate. Each timeline has a different
// mix, because frequent faults would otherwise hide the bugs that rare faults expose.
type mix struct {
	verbs         []faults.Definition
	gap           time.Duration // mean time between two faults
	mayLoseQuorum bool          // more than one node may be hit at the same time
	neverHeals    bool          // every fault stays active until the end of the timeline
}

// provenWeights lists the faults that have found bugs, each with its weight in a mix.
var provenWeights = map[string]int{
	"kill": 1, "stop": 1, "pause": 1, "power-failure": 1, "torn-write": 1, "crash": 2, "isolate": 1, "partition": 1,
	"cut-links": 1, "reset-connections": 1, "latency": 1, "damage": 1, "wipe": 1, "wrong-disk": 1,
}

// family returns the name of a fault's family. A mix picks among families rather than verbs. Each proven
// fault and each application fault is a family by itself, while the other verbs share a few
// families, so adding a verb barely makes the proven faults rarer.
func family(fault faults.Definition) string {
	switch {
	case provenWeights[fault.Name] > 0, fault.On == faults.OnApp:
		return fault.Name
	case fault.Has(faults.MovesClock), fault.Group == "disk", fault.Group == operatorGroup:
		return "group " + fault.Group
	}
	return otherFamily
}

// otherFamily is the family of the verbs that fit no other.
const otherFamily = "others"

// families groups the usable definitions by family. Each family's name appears in names as many
// times as its weight.
func (s Space) families() (names []string, families map[string][]faults.Definition) {
	families = map[string][]faults.Definition{}
	for _, fault := range s.definitions() {
		name := family(fault)
		families[name] = append(families[name], fault)
		if len(families[name]) == 1 {
			names = append(names, slices.Repeat([]string{name}, max(1, provenWeights[name]))...)
		}
		if fault.Name == "clock-forward" { // listed twice, because it can expire messages
			families[name] = append(families[name], fault)
		}
	}
	return names, families
}

// PickVerbs picks up to n verbs at random. A caller can put them in [Space.OnlyVerbs], so that timelines use only
// those.
func (s Space) PickVerbs(rng *rand.Rand, n int) (verbs []string) {
	names, families := s.families()
	for range min(n, len(names)) {
		verbs = append(verbs, pick(rng, families[pick(rng, names)]).Name)
	}
	return intersect(s.Verbs, verbs)
}

// drawMix picks a timeline's mix. Unless s.OnlyVerbs fixes the verbs, each family has a one-in-two chance
// per unit of weight to contribute a verb.
func (s Space) drawMix(rng *rand.Rand) mix {
	s = s.narrowToThreats(rng)
	names, families := s.families()
	randomGap := 500*time.Millisecond + upTo(rng, 4*time.Second) // drawn even if s.Gap overrides it
	m := mix{gap: cmp.Or(s.Gap, randomGap)}
	m.mayLoseQuorum = s.QuorumLoss && rng.IntN(2) == 0
	m.neverHeals = rng.IntN(4) == 0
	if len(s.OnlyVerbs) > 0 {
		s.Verbs = s.OnlyVerbs
		m.verbs = s.definitions()
		return m
	}
	for _, name := range names {
		if rng.IntN(2) == 0 {
			m.verbs = append(m.verbs, pick(rng, families[name]))
		}
	}
	if len(m.verbs) == 0 && len(names) > 0 {
		m.verbs = append(m.verbs, pick(rng, families[pick(rng, names)]))
	}
	return m
}

// narrowToThreats sometimes narrows the verbs to one entry of s.VerbsByWorkload, which lists for each workload the
// verbs that are most likely to break it. It tries the entries in order, and takes each with a probability of one in
// three.
func (s Space) narrowToThreats(rng *rand.Rand) Space {
	for _, threats := range s.VerbsByWorkload {
		if few := intersect(threats, s.Verbs); len(few) > 0 && rng.IntN(3) == 0 {
			s.Verbs, s.OnlyVerbs = few, nil
			break
		}
	}
	return s
}

// Timeline generates steps that start at or after from and end by until, and returns only the new
// steps. They may overlap with each other and with the steps in before. A step is included only if
// [Space.Survives] allows it.
func (s Space) Timeline(rng *rand.Rand, before []engine.StepSpec, from, until time.Duration) []engine.StepSpec {
	m := s.drawMix(rng)
	all := slices.Clone(before)
	for at := from + upTo(rng, m.gap); at < until && len(m.verbs) > 0; at += upTo(rng, 2*m.gap) {
		fault := pick(rng, m.verbs)
		step := s.randomTimedStep(rng, fault, at, until)
		if m.neverHeals && !fault.Has(faults.Instant) {
			step.For = faults.Duration(until) - *step.At
		}
		if fault.Has(faults.MovesClock) && step.For < minClockFaultDuration {
			continue
		}
		hitsSecondNode := slices.ContainsFunc(all, func(o engine.StepSpec) bool { return overlapOnDifferentNodes(o, step) })
		if hitsSecondNode && !m.mayLoseQuorum {
			continue
		}
		for _, next := range s.withRelated(rng, m, step, until) {
			duplicate := slices.ContainsFunc(all, func(o engine.StepSpec) bool { return reflect.DeepEqual(o, next) })
			if !duplicate && s.Survives(all, next) {
				all = append(all, next)
			}
		}
	}
	return all[len(before):]
}

// SingleFaultTimeline generates a timeline with a single fault that starts within the first second and lasts to
// until. It returns nil if no verb is usable or the server would not survive the fault.
func (s Space) SingleFaultTimeline(rng *rand.Rand, until time.Duration) []engine.StepSpec {
	all := s.definitions()
	if len(all) == 0 {
		return nil
	}
	step := s.randomTimedStep(rng, pick(rng, all), upTo(rng, time.Second), until)
	step.For = faults.Duration(until) - *step.At
	if !s.Survives(nil, step) {
		return nil
	}
	return []engine.StepSpec{step}
}

// randomTimedStep returns a step for a fault, with a random target, arguments and duration. The step starts at the
// given time and ends by until.
func (s Space) randomTimedStep(rng *rand.Rand, fault faults.Definition, at, until time.Duration) engine.StepSpec {
	var step engine.StepSpec
	if isActionOrAppFault(fault) {
		step = s.randomAction(rng, fault)
	} else {
		step = s.randomNodeFault(rng, fault)
	}
	step.At = new(faults.Duration(at.Truncate(time.Microsecond)))
	if !fault.Has(faults.Instant) {
		hold := (100*time.Millisecond + upTo(rng, until)).Round(time.Microsecond)
		step.For = min(faults.Duration(hold), faults.Duration(until)-*step.At)
	}
	return step
}

func isActionOrAppFault(d faults.Definition) bool {
	return d.Group == operatorGroup || d.On == faults.OnApp
}

// randomAction returns an untimed step for an operator action or a fault on the user's application.
func (s Space) randomAction(rng *rand.Rand, action faults.Definition) engine.StepSpec {
	candidates := s.validSteps(action, rng.Uint64())
	step := pick(rng, candidates)
	// An action with a prerequisite, such as a spare node, cannot hit just any node, and keeps its target.
	if action.On == faults.OnNodes && prerequisites[action.Name] == "" {
		step.Target = s.drawNodes(rng, action) // by name rather than role, so that other faults can avoid the node
	}
	if action.Name == "reload" {
		step.Args = nil // the saved plan of a failed run omits settings, so its replay would differ
	}
	return step
}

// randomNodeFault returns an untimed step for a fault on nodes.
func (s Space) randomNodeFault(rng *rand.Rand, fault faults.Definition) engine.StepSpec {
	allowPowerFailure := slices.Contains(s.Verbs, "power-failure")
	args := drawArgs(rng, fault.Name, allowPowerFailure)
	step := engine.StepSpec{Verb: fault.Name, Target: s.drawNodes(rng, fault), Args: args.JSON()}
	if s.MayCorruptFiles && fault.Name == "damage" { // also damage that the server does not promise to survive
		step.Args = drawCorruption(rng)
	}
	return step
}

// drawNodes picks the minimum number of victims for a fault, as consecutive members of one cluster.
// With QuorumLoss, a partition may get up to half of the cluster.
func (s Space) drawNodes(rng *rand.Rand, fault faults.Definition) faults.Target {
	sites := s.possibleVictims(fault)
	first := pick(rng, slices.Concat(sites...))
	site := sites[slices.IndexFunc(sites, func(ids []cluster.NodeID) bool { return slices.Contains(ids, first) })]
	n := max(1, fault.MinVictims)
	if fault.Name == "partition" && s.QuorumLoss {
		n += rng.IntN(max(1, len(site)/2))
	}
	ids := []cluster.NodeID{first}
	for len(ids) < n {
		ids = append(ids, s.Next(ids[len(ids)-1]))
	}
	return onNodes(ids...)
}

// Next returns the member after id in its cluster, wrapping around at the end.
func (s Space) Next(id cluster.NodeID) cluster.NodeID {
	site, _ := s.Topology.SiteOf(id)
	ids := site.Members()
	return ids[(slices.Index(ids, id)+1)%len(ids)]
}

// withRelated returns step together with the steps that accompany it: the backup that it needs, the
// isolation of a node whose clock is wrong, or the same fault on further nodes.
func (s Space) withRelated(rng *rand.Rand, m mix, step engine.StepSpec, until time.Duration) []engine.StepSpec {
	fault, _ := faults.Lookup(step.Verb)
	if backup, needed := backupFor(step); needed {
		backup.At = step.At
		step.At = new((*step.At + faults.Duration(until)) / 2) // halfway to the end, to follow the backup
		return []engine.StepSpec{backup, step}
	}
	steps := []engine.StepSpec{step}
	if fault.Has(faults.MovesClock) && slices.Contains(s.Verbs, "isolate") && rng.IntN(2) == 0 {
		// A host without a network has no time source, and no peer tells it that its clock is wrong.
		steps = append(steps, engine.StepSpec{Verb: "isolate", Target: step.Target, Args: Args{Link: AllLinks}.JSON(),
			At: step.At, For: step.For})
	}
	canHitMoreNodes := m.mayLoseQuorum && !isActionOrAppFault(fault) && family(fault) != otherFamily
	if !canHitMoreNodes || rng.IntN(2) == 0 {
		return steps
	}
	return append(steps, s.correlatedFaults(rng, step, until)...)
}

// correlatedFaults returns copies of step for one or more of the following nodes of its cluster. That models nodes that
// share a power supply, or that crash at the same point of the same request.
func (s Space) correlatedFaults(rng *rand.Rand, step engine.StepSpec, until time.Duration) (copies []engine.StepSpec) {
	site, _ := s.Topology.SiteOf(step.Target.Nodes[0])
	for range 1 + rng.IntN(max(1, len(site.Members())-1)) {
		nextNodes := slices.Clone(step.Target.Nodes)
		for i, id := range nextNodes {
			nextNodes[i] = s.Next(id)
		}
		step.Target = onNodes(nextNodes...)

		// Instead of damaging a third node, kill it and keep it down until the end, so that the only intact replica is
		// the last to return. [Space.Survives] requires the kill to follow the damage by maxPacketDelay or more.
		twoAreDamaged := step.Verb == "damage" && len(copies) > 0
		killAt := *step.At + maxPacketDelay
		if twoAreDamaged && killAt < faults.Duration(until) && slices.Contains(s.Verbs, "kill") {
			step = engine.StepSpec{Verb: "kill", Target: step.Target, At: &killAt, For: faults.Duration(until) - killAt}
		}
		copies = append(copies, step)
	}
	return copies
}
