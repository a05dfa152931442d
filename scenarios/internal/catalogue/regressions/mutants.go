package regressions

import (
	"maps"
	"runtime"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
)

// A Mutant is a scenario of the family on a daemon with one workaround switched off. It must fail.
type Mutant struct {
	Workaround string
	Scenario   engine.Scenario
	// Claims are those that may show it: the entry's own, and those that an outage fails before anything is read.
	Claims []string
}

// Mutants returns one for each workaround against a loss or an outage, if its entry can run here.
func Mutants() (all []Mutant) {
	for _, workaround := range slices.Sorted(maps.Keys(entryOf)) {
		if m, ok := mutantOf(workaround, runtime.GOOS); ok {
			all = append(all, m)
		}
	}
	return all
}

func mutantOf(workaround, goos string) (Mutant, bool) {
	name := entryOf[workaround]
	for _, c := range clusters {
		all := c.scripts()
		if i := slices.IndexFunc(all, func(e scripted) bool { return e.Name == name }); i >= 0 {
			s := c.scenario()
			s.Flags = []string{"--disable-workaround=" + workaround}
			return Mutant{workaround, s, append(all[i].claims(), "converged", engine.ExitsClaim)}, true
		}
	}
	for _, e := range existOn(goos, tests) {
		if e.Name == name {
			return Mutant{workaround, testRun{[]tested{e}, workaround}.scenario(), append(e.claims(), allTests)}, true
		}
	}
	return Mutant{}, false
}
