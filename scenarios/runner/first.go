package runner

import (
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/label"
)

func countFounding(list []engine.Scenario) (n int) {
	for _, s := range list {
		if label.IsFounding(s) {
			n++
		}
	}
	return n
}

// sortByStart puts the founding families first, so that their verdict is known early. Otherwise the
// longest scenario is first: the last one to end decides how long the run takes.
func sortByStart(list []engine.Scenario) {
	slices.SortStableFunc(list, func(a, b engine.Scenario) int {
		switch {
		case label.IsFounding(a) == label.IsFounding(b):
			return b.Seconds - a.Seconds
		case label.IsFounding(a):
			return -1
		}
		return 1
	})
}

// display returns the display of the run. It sums up the founding families as soon as they have finished.
func (s *session) display() *display {
	d := newDisplay(s.out, s.opts.JSON, s.began, s.list)
	d.printFounding = func() {
		proofs, _ := s.readProofs()
		_ = reports.PrintFamilies(s.out, s.withMissing(proofs))
	}
	return d
}
