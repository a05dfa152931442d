package runner

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

func countFounding(list []engine.Scenario) (n int) {
	for _, s := range list {
		if label.IsFounding(s) {
			n++
		}
	}
	return n
}

// sortByStart puts the founding families first, so that their verdict is known early. Of these, the timed
// ones lead: they have ended before any other family adds its traffic. The Go tests follow. Otherwise the longest
// scenario is first: the last one to end decides how long the run takes.
func sortByStart(list []engine.Scenario) {
	rank := func(s engine.Scenario) int {
		switch {
		case label.IsTimed(s):
			return 0
		case label.IsFounding(s):
			return 1
		case label.IsEarly(s):
			return 2
		}
		return 3
	}
	slices.SortStableFunc(list, func(a, b engine.Scenario) int { return cmp.Or(rank(a)-rank(b), b.Seconds-a.Seconds) })
}

// display returns the display of the run. It sums up the founding families as soon as they have finished.
func (s *session) display() *display {
	pending := s.pending()
	d := newDisplay(s.out, s.opts.JSON, s.began, pending)
	d.estimate = newEstimate(pending, s.opts.Procs, runtime.GOMAXPROCS(0), s.backend().Simulated)
	d.failed = func(scenario string) string {
		if s.opts.FailFast && s.interrupt != nil {
			s.interrupt(fmt.Errorf("%s has failed, and the run has --fail-fast", scenario))
		}
		return s.reportOf(scenario)
	}
	d.printFounding = func() {
		proofs, _ := s.readProofs()
		_ = reports.PrintFamilies(s.out, s.withMissing(proofs))
	}
	return d
}
