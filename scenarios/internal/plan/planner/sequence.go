package planner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// This file generates sequences: random schedules in which one fault ends before the next begins. The exception is a
// companion, a mild network fault such as packet loss, which sometimes runs in the background of another fault.
//
// A [Space] describes the cluster and the verbs (names of faults and operator actions) to pick from. To converge is to
// wait until all nodes are healthy and their replicas agree.

// Parameters of a sequence. A fault's hold is how long it stays active. Short holds overlap with
// elections and catch-up, where published bugs were found. Long holds let nats-server notice a lost
// quorum, which takes 10s. A constant named xOneIn gives x a probability of 1/xOneIn.
const (
	minEpisodes   = 3
	minHold       = 300 * time.Millisecond
	maxHold       = 5 * time.Second
	longHold      = 12 * time.Second
	longOneIn     = 8
	maxGap        = 3 * time.Second
	convergeOneIn = 5
	convergeCost  = 5 * time.Second // the estimated duration of a wait for convergence
	variedOneIn   = 6               // applies separately to repeating a fault and to adding a companion
	minRepeats    = 3
	maxRepeats    = 5
	repeatPause   = 700 * time.Millisecond
	companionLead = 500 * time.Millisecond // how long a companion is active before the main fault
)

var (
	// flapping are the faults that are sometimes repeated in quick succession.
	flapping = []string{"kill", "pause", "restart", "isolate", "cut-links", "cut-routes", "reset-connections"}
	// accompanied are the faults that sometimes run while a companion is active.
	accompanied = []string{"kill", "stop", "pause", "restart", "limit-cpu"}
	// companions are background network faults that never cost the cluster its quorum.
	companions = []string{"packet-loss", "latency", "duplicate-packets", "reorder-packets", "limit-bandwidth"}
)

// A Sequence is a schedule whose faults run one after another.
type Sequence []Episode

// An Episode is one fault of a sequence, together with its repetitions, its companion fault and the
// waits that follow it.
type Episode struct {
	Number int // starts at 1, and does not change when other episodes are removed

	step      engine.StepSpec
	companion engine.StepSpec // a background fault that is active during step; Verb is "" if none
	repeat    int             // how many times step runs; 0 means once
	gap       time.Duration   // the pause after each run of step
	converge  bool            // wait for convergence at the end of the episode
}

// Sequence generates a sequence that lasts roughly length, but has at least three episodes if any
// verb is usable. Faults use their default parameters. Each episode is fully determined here, so
// removing one does not change the others.
//
// Reports identify a sequence by its seed, so a change here must preserve the order in which random
// numbers are consumed.
func (s Space) Sequence(seed uint64, length time.Duration) (seq Sequence) {
	rng := rand.New(rand.NewPCG(seed, 0x6e656d65736973)) // "nemesis" in ASCII; an arbitrary constant
	usable := s.definitions()
	// Clients are paused during a fault that loses data. Avoid such a fault in the first episode, so
	// that they get to write something first.
	candidates := slices.DeleteFunc(slices.Clone(usable),
		func(d faults.Definition) bool { return d.Has(faults.LosesData) })
	if len(candidates) == 0 {
		candidates = usable
	}
	var spent time.Duration
	for len(candidates) > 0 && (spent < length || len(seq) < minEpisodes) {
		d := pick(rng, candidates)
		e := s.episode(rng, d)
		e.Number = len(seq) + 1
		seq = append(seq, e)
		if d.Group == operatorGroup { // it may have deleted a stream that later episodes could target
			s = s.afterStep(e.step)
			usable = s.definitions()
		}
		spent += time.Duration(max(1, e.repeat)) * (time.Duration(e.step.For) + e.gap)
		if e.converge {
			spent += convergeCost
		}
		candidates = usable
	}
	return seq
}

// episode picks the target, timing and variations for one fault.
func (s Space) episode(rng *rand.Rand, d faults.Definition) Episode {
	const precision = 10 * time.Millisecond
	seed := rng.Uint64()
	e := Episode{step: pick(rng, s.validSteps(d, seed))}
	hold := minHold + upTo(rng, maxHold-minHold)
	if rng.IntN(longOneIn) == 0 {
		hold = longHold
	}
	e.gap = upTo(rng, maxGap)
	e.converge = rng.IntN(convergeOneIn) == 0 || d.Has(faults.LosesData) || s.Converge

	// Variations use a separate generator, so they consume no numbers from rng.
	variationRNG := rand.New(rand.NewPCG(seed, 1))
	repeats := variationRNG.IntN(variedOneIn) == 0
	hasCompanion := variationRNG.IntN(variedOneIn) == 0
	switch usableCompanions := intersect(companions, s.Verbs); {
	case repeats && slices.Contains(flapping, d.Name):
		e.repeat = minRepeats + variationRNG.IntN(maxRepeats-minRepeats+1)
		hold = minHold + upTo(variationRNG, repeatPause)
		e.gap = upTo(variationRNG, repeatPause)
	case hasCompanion && slices.Contains(accompanied, d.Name) && len(usableCompanions) > 0:
		companion := engine.StepSpec{Verb: pick(variationRNG, usableCompanions),
			Target: randomNodes(variationRNG.Uint64(), s.Topology.Members(), 1)}
		if fault, _ := faults.Lookup(companion.Verb); s.validate(fault, companion) == nil { // a lone node has no links
			e.companion = companion
		}
	}
	e.gap = e.gap.Round(precision)
	if !d.Has(faults.Instant) {
		e.step.For = faults.Duration(hold.Round(precision))
	}
	return e
}

// Only returns the episodes with the given numbers, or all episodes if numbers is empty.
func (seq Sequence) Only(numbers []int) Sequence {
	return slices.DeleteFunc(slices.Clone(seq), func(e Episode) bool {
		return len(numbers) > 0 && !slices.Contains(numbers, e.Number)
	})
}

// Numbers lists the numbers of the episodes.
func (seq Sequence) Numbers() (numbers []int) {
	for _, e := range seq {
		numbers = append(numbers, e.Number)
	}
	return numbers
}

// Steps converts the sequence to engine steps.
func (seq Sequence) Steps() (steps []engine.StepSpec) {
	for _, e := range seq {
		steps = append(steps, e.steps()...)
	}
	return steps
}

// steps converts the episode to engine steps.
//
// A fault that loses data runs only while clients are paused and the replicas have converged. An
// emptied replica votes as if it had never acknowledged anything, so a message stored on only one
// other node could be lost without any bug in the server.
func (e Episode) steps() (steps []engine.StepSpec) {
	name := fmt.Sprintf("fault-%d", e.Number)
	for i := range max(1, e.repeat) {
		if e.repeat > 0 {
			steps = append(steps, e.once(fmt.Sprintf("%s-%d", name, i+1))...)
		} else {
			steps = e.once(name)
		}
	}
	if e.converge {
		steps = append(steps, engine.StepSpec{Verb: verb.Converge, Label: "after " + name})
	}
	if !hasTrait(e.step, faults.LosesData) {
		return steps
	}
	return slices.Concat([]engine.StepSpec{{Verb: verb.PauseClients}, {Verb: verb.Converge, Label: "before " + name}},
		steps, []engine.StepSpec{{Verb: verb.ResumeClients}})
}

// once returns the steps for one run of the fault, followed by the gap. The label is derived from
// the episode number, which gives the step the same victims when other episodes are removed.
func (e Episode) once(name string) []engine.StepSpec {
	step, companion := e.step, e.companion
	step.Label, companion.Label = name+"-"+step.Verb, name+"-"+companion.Verb
	steps := []engine.StepSpec{step}
	if backup, needed := backupFor(step); needed {
		steps = []engine.StepSpec{backup, step}
	}
	if companion.Verb != "" {
		steps = []engine.StepSpec{companion,
			{Verb: verb.Wait, Label: "first fault alone", For: faults.Duration(companionLead)},
			step, {Verb: verb.Heal, Of: companion.Label}}
	}
	if e.gap > 0 {
		steps = append(steps, engine.StepSpec{Verb: verb.Wait, Label: "no fault", For: faults.Duration(e.gap)})
	}
	return steps
}

// Lines describes the sequence, one line for each episode.
func (seq Sequence) Lines() (lines []string) {
	for _, e := range seq {
		line := fmt.Sprintf("%3d  %-17s on %-32v for %6v, then %6v", e.Number, e.step.Verb, e.step.Target, e.step.For, e.gap)
		if e.repeat > 0 {
			line += fmt.Sprintf(", %d times", e.repeat)
		}
		if e.companion.Verb != "" {
			line += fmt.Sprintf(", during %s on %v", e.companion.Verb, e.companion.Target)
		}
		if e.converge {
			line += ", then converge"
		}
		lines = append(lines, line)
	}
	return lines
}
