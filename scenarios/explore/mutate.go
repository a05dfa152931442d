package explore

import (
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
)

// This file is the mutation step of exploration, a coverage-guided search for bugs in simulated clusters. It derives
// new clusters and runs from the samples in the corpus (corpus.go).
//
// The swarm (swarm.go) picks recipes at random. A recipe is a [Start], which describes a cluster and its workloads,
// plus the parameters for generating faults. A sample is a recipe with the run that gained the most coverage. The
// generator is the workload that sends random requests, and features are the options that it may use. A recipe's theme,
// if it has one, is the feature that its other features were picked to suit.
//
// Changing the order of the random calls changes what a seed produces.

// mutatedPercent is the share of clusters that are derived from a sample, if the corpus has good samples.
const mutatedPercent = 25

// The ways to mutate a sample, which are equally likely.
const (
	mutateRun = iota
	mutateCluster
	mutateFaults
	mutateFeatures
	mutationKinds
)

// next returns the recipe for the next cluster: a new random recipe, or a mutation of a sample's recipe. It may
// also return a sample unchanged and with its steps, for the caller to fork; see [forkRun].
func (s *swarm) next(c *corpus, seed uint64) sample {
	rng := rand.New(rand.NewPCG(seed, mutationSequence))
	// draw consumes workloads and themes that have not had their turn yet. Save both lists to undo that.
	workloads, themes := s.unusedWorkloads, s.unusedThemes
	fresh := s.draw(seed)
	if !withChance(rng, mutatedPercent) {
		return sample{recipe: fresh}
	}
	old, ok := c.take(rng, func(o sample) bool {
		if o.usesGenerator() != fresh.usesGenerator() { // the generator keeps its share of the clusters
			return false
		}
		return s.couldGenerate(o.Start)
	})
	if !ok {
		return sample{recipe: fresh}
	}
	// The fresh recipe is discarded, so its workloads and theme have not had their turn.
	s.unusedWorkloads, s.unusedThemes = workloads, themes
	r := old.recipe
	r.Seed = seed
	switch rng.IntN(mutationKinds) {
	case mutateRun: // fork the same run or, if it is no longer allowed, only change the seed
		if s.couldGenerateRun(old) {
			return old
		}
	case mutateCluster:
		s.drawTopology(rng, &r)
		s.drawSettings(rng, &r)
		fallthrough // the possible faults depend on the cluster
	case mutateFaults:
		s.drawStage(rng, &r)
		drawRate(rng, &r)
		s.drawFaults(rng, &r)
	case mutateFeatures:
		s.crossFeatures(rng, &r, fresh.Features)
		drawLockPauses(rng, &r)
	}
	return sample{recipe: r}
}

// crossFeatures replaces a random part of a recipe's features. The new features suit the recipe's theme or, without a
// theme, come from others. Features that the user has chosen stay as they are.
func (s *swarm) crossFeatures(rng *rand.Rand, r *recipe, others []string) {
	keepPercent := func(percent int, names []string) []string {
		return slices.DeleteFunc(slices.Clone(names), func(string) bool { return !withChance(rng, percent) })
	}
	allowed := s.features(s.opts)
	fixedByUser := len(s.opts.Features) > 0
	if slices.Contains(r.Features, r.Theme) && !fixedByUser {
		kept := keepPercent(50, r.Features)
		suitingTheme := generate.PickRelatedFeatures(rng, r.Theme, s.oldestRelease())
		r.Features = intersectNames(allowed, append(kept, suitingTheme...))
		return
	}
	kept := keepPercent(70, r.Features)
	added := keepPercent(30, others)
	if crossed := intersectNames(allowed, append(kept, added...)); len(crossed) > 0 && !fixedByUser {
		r.Features = crossed
	}
}

// couldGenerate reports whether the swarm could have generated start. The corpus may come from an exploration with
// other options or another build.
func (s *swarm) couldGenerate(start Start) bool {
	o := s.opts
	names := varietyOf(start.Variant) // the topology, followed by the settings and features
	if targetFixesTopology := start.Topology == "" && len(s.topologies(o)) == 0; targetFixesTopology {
		names = names[1:]
	}
	if s.drawable == nil { // caches every name that the options allow the swarm to pick
		s.drawable = slices.Concat(s.possibleVariety(o), o.Workloads, o.Stages)
	}
	if !containsAll(s.drawable, slices.Concat(names, start.Workloads, []string{start.Stage})) {
		return false
	}
	// A start without workloads comes from exploring an experiment file, which brings its own.
	if ofExperiment := len(start.Workloads) == 0; ofExperiment != (s.Experiment != "") {
		return false
	}
	otherLengthWanted := o.FaultsFor != 0 && Offset(o.FaultsFor) != start.FaultsFor
	if start.FaultsFor <= 0 || otherLengthWanted {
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

// couldGenerateRun reports whether the swarm could have generated the steps of a sample.
func (s *swarm) couldGenerateRun(old sample) bool {
	space := s.spaceOf(old.recipe)
	if old.run().check(space.Topology) != nil {
		return false
	}
	possible := space.UsableVerbs()
	for i, step := range old.Steps {
		if !slices.Contains(possible, step.Verb) || !space.Survives(old.Steps[:i], step) {
			return false
		}
	}
	return true
}

func (s sample) run() Run { return Run{Start: s.Start, Reseeds: s.Reseeds, Steps: s.Steps} }

// forkRun returns a run that equals old up to a random time strictly inside the fault phase, and then continues with
// new faults and new random events. That time is a multiple of timeSlice, because snapshots are taken only then.
func forkRun(sp planner.Space, old Run, seed uint64) Run {
	rng := rand.New(rand.NewPCG(seed, forkSequence))
	sliceCount := uint64(old.FaultsFor / Offset(timeSlice))
	at := Offset(1+rng.Uint64N(sliceCount-1)) * Offset(timeSlice)
	run := Run{Start: old.Start, Steps: stepsBetween(old.Steps, 0, at)}
	run.Reseeds = append(slices.DeleteFunc(slices.Clone(old.Reseeds), func(r Reseed) bool { return r.At >= at }),
		Reseed{At: at, Seed: seed})
	run.Steps = slices.Concat(run.Steps, drawSteps(sp, branchPoint{at: at, run: run}, seed))
	return run
}
