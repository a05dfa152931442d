package explore

import (
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
)

// This file derives new clusters and runs from the samples in the corpus (see corpus.go).

// mutatedPercent is the share of clusters that are derived from a sample, if the corpus has good samples.
const mutatedPercent = 25

// next returns the recipe for the next cluster: a new random recipe, or a mutation of a sample's recipe. It may
// also return a sample unchanged and with its steps, for the caller to fork; see [forked].
func (s *swarm) next(c *corpus, seed uint64) sample {
	rng, deck, themes := rand.New(rand.NewPCG(seed, 2)), s.deck, s.themes
	fresh := s.draw(seed)
	if !draws(rng, mutatedPercent) {
		return sample{recipe: fresh}
	}
	old, ok := c.take(rng, func(o sample) bool {
		if o.usesGenerator() != fresh.usesGenerator() { // the generator keeps its share of the clusters
			return false
		}
		return s.admits(o.Start)
	})
	if !ok {
		return sample{recipe: fresh}
	}
	// The fresh recipe is discarded, so its workloads and theme have not had their turn.
	s.deck, s.themes = deck, themes
	r := old.recipe
	switch r.Seed = seed; rng.IntN(4) {
	case 0:
		if s.admitsRun(old) {
			return old
		}
	case 1:
		s.drawTopology(rng, &r)
		s.drawSettings(rng, &r)
		fallthrough
	case 2:
		s.drawStage(rng, &r)
		drawRate(rng, &r)
		s.drawFaults(rng, &r)
	case 3:
		s.crossFeatures(rng, &r, fresh.Features)
		drawLockPauses(rng, &r)
	}
	return sample{recipe: r}
}

// crossFeatures keeps most features of a recipe, and adds some of the others.
func (s *swarm) crossFeatures(rng *rand.Rand, r *recipe, others []string) {
	some := func(names []string, percent int) []string {
		return slices.DeleteFunc(slices.Clone(names), func(string) bool { return !draws(rng, percent) })
	}
	if slices.Contains(r.Features, r.Theme) && len(s.opts.Features) == 0 {
		r.Features = among(s.features(s.opts), append(some(r.Features, 50), generate.PickRelatedFeatures(rng, r.Theme, s.release())...))
		return
	}
	crossed := among(s.features(s.opts), append(some(r.Features, 70), some(others, 30)...))
	if len(crossed) > 0 && len(s.opts.Features) == 0 {
		r.Features = crossed
	}
}

// admits reports whether the swarm could have generated start. The corpus may come from an exploration with
// other options or another build.
func (s *swarm) admits(start Start) bool {
	o, names := s.opts, varietyOf(start.Variant)
	if start.Topology == "" && len(s.topologies(o)) == 0 { // the target fixes the topology
		names = names[1:]
	}
	if s.drawable == nil {
		s.drawable = slices.Concat(s.variety(o), o.Workloads, o.Stages)
	}
	if !containsAll(s.drawable, slices.Concat(names, start.Workloads, []string{start.Stage})) {
		return false
	}
	if ofExperiment := len(start.Workloads) == 0; ofExperiment != (s.Experiment != "") {
		return false
	}
	if start.FaultsFor <= 0 || o.FaultsFor != 0 && Offset(o.FaultsFor) != start.FaultsFor {
		return false
	}
	if !containsAll(start.Features, o.Features) || !containsAll(start.Settings, without(o.Settings, NoSettings)) {
		return false
	}
	if start.Corrupts && !s.mayCorrupt() {
		return false
	}
	return start.check() == nil
}

func containsAll(names, wanted []string) bool { return len(without(wanted, names...)) == 0 }

// admitsRun reports whether the swarm could have generated the steps of a sample.
func (s *swarm) admitsRun(old sample) bool {
	sp := s.spaceOf(old.recipe)
	if old.run().check(sp.Topology) != nil {
		return false
	}
	possible := sp.UsableVerbs()
	for i, step := range old.Steps {
		if !slices.Contains(possible, step.Verb) || !sp.Survives(old.Steps[:i], step) {
			return false
		}
	}
	return true
}

func (s sample) run() Run { return Run{Start: s.Start, Reseeds: s.Reseeds, Steps: s.Steps} }

// forked returns a run that equals old up to a random slice boundary, and then continues with new faults and
// new random events.
func forked(sp planner.Space, old Run, seed uint64) Run {
	slicesOfFaults := uint64(old.FaultsFor / Offset(slice))
	at := Offset(1+rand.New(rand.NewPCG(seed, 3)).Uint64N(slicesOfFaults-1)) * Offset(slice)
	run := Run{Start: old.Start, Steps: between(old.Steps, 0, at)}
	run.Reseeds = append(slices.DeleteFunc(slices.Clone(old.Reseeds), func(r Reseed) bool { return r.At >= at }),
		Reseed{at, seed})
	run.Steps = slices.Concat(run.Steps, draw(sp, moment{at: at, run: run}, seed))
	return run
}
