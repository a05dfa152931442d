package gate

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
)

// This file tells a runner whether running more scenarios can make the gate pass. 'make chaos' runs only the core
// scenarios, and 'make gate' adds the others to that run before it decides.
//
// The functions here read proofs without verifying them, because they only choose what to run. [Gate.DecideOn] verifies
// every bundle afterwards.

// Required returns the current names of the scenarios and families that the policy names. The policy may also require
// the lists in [reports.Plan].
func (g Gate) Required() []string {
	p := g.renamedPolicy()
	names := p.Require
	for _, b := range p.Bounds {
		names = append(names, b.Scenario)
	}
	return names
}

// IsWhole reports whether a run planned everything that the policy requires.
func (g Gate) IsWhole(run outdir.Run) bool { return g.renamedPolicy().plannedBy(run) }

// Complete reports whether the judged run of c needs no further scenario. That is so if the policy accepts the run, all
// its evidence is current, and it has a final result for everything that the policy requires, whether or not a pass.
func (g Gate) Complete(c Choice, isCurrent func(reports.Evidence) bool) bool {
	var run outdir.Run
	for _, dir := range c.Dirs {
		p, err := bundle.ReadProof(dir)
		ev := p.Evidence
		if err != nil || !isCurrent(ev) || g.WhyNotAccepted(ev) != "" {
			return false
		}
		run.Plan = run.Plan.Latest(ev.Plan)
		run.Families = append(run.Families, ev.Family)
		if outcomeOf(g.Policy, p) == Passed || !p.Unfinished() && !p.MayRerun() {
			run.Scenarios = append(run.Scenarios, ev.Scenario)
		}
	}
	allFinal := reports.Plan{Scenarios: run.Scenarios}.Includes(run.Plan)
	return len(run.Scenarios) > 0 && allFinal && g.IsWhole(run)
}

// Uncleared returns the scenarios with an attempt in c that counts against a build, and that the passes of run do not
// clear. The zero run stands for a run that has yet to begin. The build's Sync and FileSystem are those of the next
// scenarios, so they explain no failure.
//
// A runner must add nothing to a run with such a scenario. It could otherwise rerun the failed scenario, and turn a
// rare bug into a pass although nobody has asked for a new run.
func (g Gate) Uncleared(c Choice, build reports.Build, run outdir.Run) (scenarios []string) {
	var bundles []judgedBundle
	proofs := map[string]*reports.Proof{"": {Evidence: reports.Evidence{Build: build}}} // for settingsExplain
	for _, dir := range run.Bundles() {
		p, err := bundle.ReadProof(dir) // checkAttempts reports an unreadable bundle
		if ev := p.Evidence; err == nil && (ev.Build.Digest == build.Digest || ev.Variant != "") {
			bundles = append(bundles, judgedBundle{proof: &p})
			proofs[ev.Scenario] = cmp.Or(proofs[ev.Scenario], &p) // a rerun precedes its stalled attempt
		}
	}
	d := Decision{Run: run.Info.ID, Build: build}
	judged := g.judgedRun(&d, Choice{attempts: c.attempts}, bundles, proofs)
	judged.startedAt = earliest(judged.startedAt, g.Now)
	judged.evidence = nil // so that the run's own failures count too
	g.checkAttempts(&d, Choice{attempts: c.attempts}, judged)
	for _, f := range d.Findings {
		scenarios = append(scenarios, filepath.Base(f.What)) // a scenario, or its bundle
	}
	return slices.Compact(slices.Sorted(slices.Values(scenarios)))
}

// commandsToGoOn returns the commands that would give an inconclusive run what it lacks.
func (g Gate) commandsToGoOn(c Choice, build reports.Build) []string {
	isWhole := c.Run.Request == nil || c.Run.Info.Shard != "" || g.IsWhole(c.Run)
	switch {
	case isWhole || g.CompleteCommand == nil:
		return slices.Clone(c.resumeCommands)
	case len(g.Uncleared(c, build, c.Run)) > 0:
		return nil
	}
	return []string{g.CompleteCommand(c.Run, c.folder)}
}
