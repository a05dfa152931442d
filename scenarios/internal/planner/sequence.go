package planner

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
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
	losesData bool
}

// Sequence draws faults for about a length of time. They have their default parameters. Each has a
// seed of its own, so leaving one out changes no other. Reports name plans by their seed: a change
// here must keep the random numbers in their order.
func (s Space) Sequence(seed uint64, length time.Duration) (seq Sequence) {
	rng, all := rand.New(rand.NewPCG(seed, 0x6e656d65736973)), s.definitions()
	// Clients rest while data is lost, and should not rest from the start.
	from := slices.DeleteFunc(slices.Clone(all), func(d faults.Definition) bool { return d.Has(faults.LosesData) })
	for spent := time.Duration(0); len(all) > 0 && (spent < length || len(seq) < leastEpisodes); from = all {
		if len(from) == 0 {
			continue
		}
		e := s.episode(rng, pick(rng, from))
		e.Number = len(seq) + 1
		seq = append(seq, e)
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
	e := Episode{step: engine.StepSpec{Verb: d.Name, Target: pick(rng, s.targets(d, seed))},
		losesData: d.Has(faults.LosesData)}
	hold := holdLeast + upTo(rng, holdMost-holdLeast)
	if rng.IntN(longOneIn) == 0 {
		hold = holdLong
	}
	e.gap = upTo(rng, gapMost)
	e.converge = rng.IntN(convergeOneIn) == 0 || e.losesData || s.Converge

	own := rand.New(rand.NewPCG(seed, 1))
	repeats, coincides := own.IntN(variedOneIn) == 0, own.IntN(variedOneIn) == 0
	switch with := among(companions, s.Verbs); {
	case repeats && slices.Contains(flapping, d.Name):
		e.repeat = repeatLeast + own.IntN(repeatMost-repeatLeast+1)
		hold, e.gap = holdLeast+upTo(own, repeatPause), upTo(own, repeatPause)
	case coincides && slices.Contains(accompanied, d.Name) && len(with) > 0:
		e.companion = engine.StepSpec{Verb: pick(own, with), Target: nodes(own.Uint64(), s.Topology.Members(), 1)}
	}
	if e.gap = e.gap.Round(precision); !d.Has(faults.Instant) {
		e.step.For = faults.Duration(hold.Round(precision))
	}
	return e
}

// targets lists what a step may aim at. Even with QuorumLoss one node at most loses its data: no
// system survives the loss of a majority of disks.
func (s Space) targets(d faults.Definition, seed uint64) []faults.Target {
	if d.On != faults.OnNodes {
		return s.aims(d.On)
	}
	rng := rand.New(rand.NewPCG(seed, 2))
	site := pick(rng, s.sites(d.MinVictims)).Members()
	var stream Object
	if len(s.Objects) > 0 {
		stream = pick(rng, s.Objects)
	}
	var all []faults.Target
	add := func(possible bool, t faults.Target) {
		if possible {
			all = append(all, t)
		}
	}
	role := func(r faults.Role) faults.Target { t := stream.Target; t.Role = r; return t }
	if d.MinVictims > 1 {
		add(d.MinVictims == 2 && stream.Replicas > 1, role(faults.RoleLeaderAndFollower))
		return append(all, nodes(seed, site, d.MinVictims))
	}
	add(stream.Stream != "" && s.hasMetaGroup(), role(faults.RoleLeader))
	add(s.hasMetaGroup(), faults.Target{Role: faults.RoleLeader})
	add(stream.Replicas > 1, role(faults.RoleFollower))
	add(true, nodes(seed, s.Topology.Members(), 1))
	if minority := (len(site) - 1) / 2; !d.Has(faults.LosesData) {
		add(minority > 1, nodes(seed, site, minority))
		add(s.QuorumLoss, nodes(seed, site, len(site)/2+1))
		add(s.QuorumLoss, faults.Target{Nodes: site})
	}
	return all
}

// nodes aims at n of these nodes.
func nodes(seed uint64, ids []cluster.NodeID, n int) faults.Target {
	return faults.Target{Nodes: some(rand.New(rand.NewPCG(seed, 0)), ids, n)}
}

// among returns those of the verbs that are allowed, in their order.
func among(verbs, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(verbs), func(verb string) bool { return !slices.Contains(allowed, verb) })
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
	for range max(1, e.repeat) {
		steps = append(steps, e.step, engine.StepSpec{Verb: "wait", For: faults.Duration(e.gap)})
	}
	if e.converge {
		steps = append(steps, engine.StepSpec{Verb: "converge"})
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
