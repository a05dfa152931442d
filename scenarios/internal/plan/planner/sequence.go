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

// Short faults overlap with elections and catch-up, where published bugs were found. Long ones let
// nats-server notice a lost quorum, which takes it 10 s.
const (
	leastEpisodes = 3
	holdLeast     = 300 * time.Millisecond
	holdMost      = 5 * time.Second
	holdLong      = 12 * time.Second
	longOneIn     = 8
	gapMost       = 3 * time.Second
	convergeOneIn = 5
	convergeCost  = 5 * time.Second // that a wait for convergence adds to a plan
	variedOneIn   = 6               // faults that are repeated, and as many that coincide with another one
	repeatLeast   = 3
	repeatMost    = 5
	repeatPause   = 700 * time.Millisecond
	companionLead = 500 * time.Millisecond
)

var (
	// flapping are the faults that are sometimes repeated in quick succession.
	flapping = []string{"kill", "pause", "restart", "isolate", "cut-links", "cut-routes", "reset-connections"}
	// accompanied are those that sometimes happen while one of the companions is in force.
	accompanied = []string{"kill", "stop", "pause", "restart", "limit-cpu"}
	// companions never cost a quorum.
	companions = []string{"packet-loss", "latency", "duplicate-packets", "reorder-packets", "limit-bandwidth"}
)

// A Sequence is faults that follow one another.
type Sequence []Episode

// An Episode is one fault of a sequence, with all that happens until the next one.
type Episode struct {
	Number int // from 1; it stays the same when others are left out

	step      engine.StepSpec
	companion engine.StepSpec // in force meanwhile; without a verb for none
	repeat    int             // how often the step is taken; 0 means once
	gap       time.Duration
	converge  bool
}

// Sequence draws faults for about a length of time. They have their default parameters. Each has a
// seed of its own, so leaving one out changes no other. Reports name plans by their seed: a change
// here must keep the random numbers in their order.
func (s Space) Sequence(seed uint64, length time.Duration) (seq Sequence) {
	rng, all := rand.New(rand.NewPCG(seed, 0x6e656d65736973)), s.definitions()
	// Clients rest while data is lost, and should not rest from the start.
	from := slices.DeleteFunc(slices.Clone(all), func(d faults.Definition) bool { return d.Has(faults.LosesData) })
	if len(from) == 0 {
		from = all
	}
	for spent := time.Duration(0); len(from) > 0 && (spent < length || len(seq) < leastEpisodes); from = all {
		d := pick(rng, from)
		e := s.episode(rng, d)
		e.Number = len(seq) + 1
		if seq = append(seq, e); d.Group == operator {
			s = s.after(e.step)
			all = s.definitions()
		}
		spent += time.Duration(max(1, e.repeat)) * (time.Duration(e.step.For) + e.gap)
		if e.converge {
			spent += convergeCost
		}
	}
	return seq
}

func (s Space) episode(rng *rand.Rand, d faults.Definition) Episode {
	const precision = 10 * time.Millisecond
	seed := rng.Uint64()
	e := Episode{step: pick(rng, s.choices(d, seed))}
	hold := holdLeast + upTo(rng, holdMost-holdLeast)
	if rng.IntN(longOneIn) == 0 {
		hold = holdLong
	}
	e.gap = upTo(rng, gapMost)
	e.converge = rng.IntN(convergeOneIn) == 0 || d.Has(faults.LosesData) || s.Converge

	own := rand.New(rand.NewPCG(seed, 1))
	repeats, coincides := own.IntN(variedOneIn) == 0, own.IntN(variedOneIn) == 0
	switch with := among(companions, s.Verbs); {
	case repeats && slices.Contains(flapping, d.Name):
		e.repeat = repeatLeast + own.IntN(repeatMost-repeatLeast+1)
		hold, e.gap = holdLeast+upTo(own, repeatPause), upTo(own, repeatPause)
	case coincides && slices.Contains(accompanied, d.Name) && len(with) > 0:
		e.companion = engine.StepSpec{Verb: pick(own, with), Target: some(own.Uint64(), s.Topology.Members(), 1)}
	}
	if e.gap = e.gap.Round(precision); !d.Has(faults.Instant) {
		e.step.For = faults.Duration(hold.Round(precision))
	}
	return e
}

// Only keeps the episodes with these numbers; all of them for none.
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

// Steps returns the sequence for the engine.
func (seq Sequence) Steps() (steps []engine.StepSpec) {
	for _, e := range seq {
		steps = append(steps, e.steps()...)
	}
	return steps
}

// steps loses data only while clients rest and all replicas are identical. An empty replica votes as
// if it had never acknowledged anything, so a message that one other node has would be lost without
// any bug.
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
	if !has(e.step, faults.LosesData) {
		return steps
	}
	return slices.Concat([]engine.StepSpec{{Verb: verb.PauseClients}, {Verb: verb.Converge, Label: "before " + name}},
		steps, []engine.StepSpec{{Verb: verb.ResumeClients}})
}

// once takes the step, and waits for the gap. Its label gives it the same victims in any sequence.
func (e Episode) once(name string) []engine.StepSpec {
	step, with := e.step, e.companion
	step.Label, with.Label = name+"-"+step.Verb, name+"-"+with.Verb
	steps := []engine.StepSpec{step}
	if backup, needed := backupFor(step); needed {
		steps = []engine.StepSpec{backup, step}
	}
	if with.Verb != "" {
		steps = []engine.StepSpec{with, {Verb: verb.Wait, Label: "first fault alone", For: faults.Duration(companionLead)},
			step, {Verb: verb.Heal, Of: with.Label}}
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
