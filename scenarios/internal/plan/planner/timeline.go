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

// shortestJump is how long a clock is wrong at least. membershipd looks ten times a second.
const shortestJump = faults.Duration(250 * time.Millisecond)

// A mix is what faults a timeline draws, and how often. Each has a mix of its own, because frequent
// faults hide what rare ones would show.
type mix struct {
	verbs    []faults.Definition
	gap      time.Duration // mean time between two faults
	majority bool          // more than one node may be hit at the same time
	lasting  bool          // no fault ends before the others
}

// proven are the faults that have found bugs, with their weight in a mix.
var proven = map[string]int{
	"kill": 1, "stop": 1, "pause": 1, "power-failure": 1, "torn-write": 1, "crash": 2, "isolate": 1, "partition": 1,
	"cut-links": 1, "reset-connections": 1, "latency": 1, "damage": 1, "wipe": 1, "wrong-disk": 1,
}

// family names the definitions of which a mix has one at most. So a new one hardly makes the proven
// ones rarer.
func family(d faults.Definition) string {
	switch {
	case proven[d.Name] > 0, d.On == faults.OnApp:
		return d.Name
	case d.Has(faults.MovesClock), d.Group == "disk", d.Group == operator:
		return "group " + d.Group
	}
	return others
}

const others = "others"

// families returns the definitions by family, and the names of the families as often as their weight
// says.
func (s Space) families() (names []string, families map[string][]faults.Definition) {
	families = map[string][]faults.Definition{}
	for _, d := range s.definitions() {
		name := family(d)
		if families[name] = append(families[name], d); len(families[name]) == 1 {
			names = append(names, slices.Repeat([]string{name}, max(1, proven[name]))...)
		}
		if d.Name == "clock-forward" { // it expires messages
			families[name] = append(families[name], d)
		}
	}
	return names, families
}

// Some draws up to n verbs for [Space.Few].
func (s Space) Some(rng *rand.Rand, n int) (verbs []string) {
	names, families := s.families()
	for range min(n, len(names)) {
		verbs = append(verbs, pick(rng, families[pick(rng, names)]).Name)
	}
	return among(s.Verbs, verbs)
}

func (s Space) drawMix(rng *rand.Rand) mix {
	s = s.focus(rng)
	names, families := s.families()
	m := mix{gap: cmp.Or(s.Gap, 500*time.Millisecond+upTo(rng, 4*time.Second)),
		majority: s.QuorumLoss && rng.IntN(2) == 0, lasting: rng.IntN(4) == 0}
	if len(s.Few) > 0 {
		s.Verbs = s.Few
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

// focus narrows the verbs to the threats of a workload, in one timeline of three.
func (s Space) focus(rng *rand.Rand) Space {
	for _, threats := range s.Threats {
		if few := among(threats, s.Verbs); len(few) > 0 && rng.IntN(3) == 0 {
			s.Verbs, s.Few = few, nil
			break
		}
	}
	return s
}

// Timeline draws steps that begin at from or later, and end by until. They may overlap, also with the
// steps before. The server promises to survive all of them together.
func (s Space) Timeline(rng *rand.Rand, before []engine.StepSpec, from, until time.Duration) []engine.StepSpec {
	m, all := s.drawMix(rng), slices.Clone(before)
	for at := from + upTo(rng, m.gap); at < until && len(m.verbs) > 0; at += upTo(rng, 2*m.gap) {
		d := pick(rng, m.verbs)
		step := s.timed(rng, d, at, until)
		if m.lasting && !d.Has(faults.Instant) {
			step.For = faults.Duration(until) - *step.At
		}
		if d.Has(faults.MovesClock) && step.For < shortestJump ||
			!m.majority && slices.ContainsFunc(all, func(o engine.StepSpec) bool { return elsewhere(o, step) }) {
			continue
		}
		for _, next := range s.together(rng, m, step, until) {
			known := slices.ContainsFunc(all, func(o engine.StepSpec) bool { return reflect.DeepEqual(o, next) })
			if !known && s.Survives(all, next) {
				all = append(all, next)
			}
		}
	}
	return all[len(before):]
}

// Alone draws one fault that begins within a second, and lasts until the end; none if the server would
// not survive it.
func (s Space) Alone(rng *rand.Rand, until time.Duration) []engine.StepSpec {
	all := s.definitions()
	if len(all) == 0 {
		return nil
	}
	step := s.timed(rng, pick(rng, all), upTo(rng, time.Second), until)
	if step.For = faults.Duration(until) - *step.At; !s.Survives(nil, step) {
		return nil
	}
	return []engine.StepSpec{step}
}

// timed draws a step that begins at a time, and ends by until.
func (s Space) timed(rng *rand.Rand, d faults.Definition, at, until time.Duration) engine.StepSpec {
	step := engine.StepSpec{Verb: d.Name}
	if d.Group == operator || d.On == faults.OnApp {
		steps := s.choices(d, rng.Uint64())
		if step = pick(rng, steps); d.On == faults.OnNodes && wants[d.Name] == "" {
			step.Target = s.drawNodes(rng, d) // by name, so that other faults can keep off the node
		}
		if d.Name == "reload" {
			step.Args = nil // a finding withholds settings, so its replay would differ
		}
	} else {
		args, fixed := s.Fixed[d.Name]
		if !fixed {
			args = drawArgs(rng, d.Name, slices.Contains(s.Verbs, "power-failure"))
		}
		step.Target, step.Args = s.drawNodes(rng, d), args.JSON()
		if s.Corrupts && d.Name == "damage" {
			step.Args = drawCorruption(rng)
		}
	}
	step.At = new(faults.Duration(at.Truncate(time.Microsecond)))
	if !d.Has(faults.Instant) {
		hold := (100*time.Millisecond + upTo(rng, until)).Round(time.Microsecond)
		step.For = min(faults.Duration(hold), faults.Duration(until)-*step.At)
	}
	return step
}

// drawNodes names the fewest nodes that a fault needs. A partition gets up to half a cluster.
func (s Space) drawNodes(rng *rand.Rand, d faults.Definition) faults.Target {
	sites := s.victims(d)
	first := pick(rng, slices.Concat(sites...))
	site := sites[slices.IndexFunc(sites, func(ids []cluster.NodeID) bool { return slices.Contains(ids, first) })]
	n := max(1, d.MinVictims)
	if d.Name == "partition" && s.QuorumLoss {
		n += rng.IntN(max(1, len(site)/2))
	}
	ids := []cluster.NodeID{first}
	for len(ids) < n {
		ids = append(ids, s.Next(ids[len(ids)-1]))
	}
	return on(ids...)
}

// Next returns the member that follows a node in its cluster. The first follows the last.
func (s Space) Next(id cluster.NodeID) cluster.NodeID {
	site, _ := s.Topology.SiteOf(id)
	ids := site.Members()
	return ids[(slices.Index(ids, id)+1)%len(ids)]
}

// together returns a step, and the faults that come with it.
func (s Space) together(rng *rand.Rand, m mix, step engine.StepSpec, until time.Duration) []engine.StepSpec {
	d, _ := faults.Lookup(step.Verb)
	all := []engine.StepSpec{step}
	if backup, needed := backupFor(step); needed {
		backup.At, all[0].At = step.At, new((*step.At+faults.Duration(until))/2)
		return []engine.StepSpec{backup, all[0]}
	}
	if d.Has(faults.MovesClock) && slices.Contains(s.Verbs, "isolate") && rng.IntN(2) == 0 {
		// A host without a network has no time source, and no peer tells it that its clock is wrong.
		all = append(all, engine.StepSpec{Verb: "isolate", Target: step.Target, Args: Args{Link: AllLinks}.JSON(),
			At: step.At, For: step.For})
	}
	if !m.majority || d.Group == operator || d.On == faults.OnApp || family(d) == others || rng.IntN(2) == 0 {
		return all
	}
	// Nodes fail together: they share their power, or crash at the same step of the same request.
	site, _ := s.Topology.SiteOf(step.Target.Nodes[0])
	for n := range 1 + rng.IntN(max(1, len(site.Members())-1)) {
		ids := slices.Clone(step.Target.Nodes)
		for i := range ids {
			ids[i] = s.Next(ids[i])
		}
		step.Target = on(ids...)
		left := faults.Duration(until) - *step.At - inFlight
		if step.Verb == "damage" && n > 0 && left > 0 && slices.Contains(s.Verbs, "kill") {
			// The last good copy comes back last.
			step = engine.StepSpec{Verb: "kill", Target: step.Target, At: new(*step.At + inFlight), For: left}
		}
		all = append(all, step)
	}
	return all
}
