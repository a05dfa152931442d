package runner

import (
	"cmp"
	"errors"
	"runtime"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

// This file decides the order in which scenarios start, and sets up the progress display. The core scenarios are the
// six basic scenario families; identifiers call them "founding". Timed scenarios are the core scenarios that measure
// failover times, which load on the machine would distort.

// countCoreScenarios returns the number of core scenarios in list.
func countCoreScenarios(list []engine.Scenario) (n int) {
	for _, s := range list {
		if label.IsCore(s) {
			n++
		}
	}
	return n
}

// sortByStart sorts scenarios into the order in which they start:
//
//   - Timed core scenarios, so that they finish before other scenarios add load to the machine.
//   - The other core scenarios, so that their verdict is known early.
//   - The Go tests.
//   - All other scenarios.
//
// Within each group the longest scenario starts first, because the last one to end determines the run's duration.
func sortByStart(list []engine.Scenario) {
	rank := func(s engine.Scenario) int {
		switch {
		case label.MeasuresFailover(s):
			return 0
		case label.IsCore(s):
			return 1
		case label.StartsEarly(s): // runs Go tests, and no cluster
			return 2
		}
		return 3
	}
	slices.SortStableFunc(list, func(a, b engine.Scenario) int { return cmp.Or(rank(a)-rank(b), b.Seconds-a.Seconds) })
}

var errFirstFailure = errors.New("the run ends at its first failure")

// display returns the run's progress display. The display prints a summary of the core scenarios as soon as they have
// finished, and interrupts the run at the first failure if --fail-fast is set.
func (s *session) display() *display {
	pending := s.pendingScenarios()
	d := newDisplay(s.out, s.opts.JSON, s.began, pending)
	d.estimate = newEstimate(pending, s.opts.Procs, runtime.GOMAXPROCS(0), s.backend().Simulated)
	d.failed = func(scenario string) string {
		if s.opts.FailFast && scenario != s.opts.mayFail && s.interrupt != nil {
			s.interrupt(errFirstFailure)
		}
		return s.reportOf(scenario)
	}
	d.printFounding = func() { _ = render.PrintFamilies(s.out, s.proofsSoFar()) }
	return d
}

// proofsSoFar returns a proof for each scenario of a run that is still in progress. A stalled scenario's bundle is
// renamed before its rerun, so the stalled attempt stands for that scenario until the rerun has written a proof.
func (s *session) proofsSoFar() []reports.Proof {
	proofs, _ := s.readProofs()
	for _, stalled := range s.stalledProofs() {
		isRerun := func(p reports.Proof) bool { return p.Evidence.Scenario == stalled.Evidence.Scenario }
		if !slices.ContainsFunc(proofs, isRerun) {
			proofs = append(proofs, stalled)
		}
	}
	return s.withMissing(proofs)
}
