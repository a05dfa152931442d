package regressions

import (
	"maps"
	"runtime"
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
)

// This file tests the regression checks themselves, for package trackrecord: with a workaround turned off, the check
// for its bug must fail. The check for one fixed bug is called an entry, and is either a script (scripts.go) or a Go
// test (table.go).

// A Mutant is a regression scenario that runs with one of the daemon's workarounds for nats-server bugs disabled.
// The scenario must fail, which shows that it would notice the bug's return.
type Mutant struct {
	Workaround string
	Scenario   engine.Scenario
	// Claims lists the claims whose failure counts as detecting the mutant: the entry's claims, and general claims
	// that an outage fails before the entry can be checked.
	Claims []string
}

// Mutants returns a Mutant for each workaround against data loss or an outage whose entry can run on this operating
// system.
func Mutants() (all []Mutant) {
	for _, workaround := range slices.Sorted(maps.Keys(workaroundEntries)) {
		if m, ok := mutantOf(workaround, runtime.GOOS); ok {
			all = append(all, m)
		}
	}
	return all
}

// mutantOf returns the Mutant for a workaround. It returns false if the workaround's entry cannot run on goos.
func mutantOf(workaround, goos string) (Mutant, bool) {
	entryName := workaroundEntries[workaround]
	for _, c := range clusters { // the scripts are grouped into scenarios by the cluster that they need
		scripts := c.scripts()
		if i := slices.IndexFunc(scripts, func(e scriptEntry) bool { return e.Name == entryName }); i >= 0 {
			s := c.scenario()
			s.Cluster.Flags = []string{"--disable-workaround=" + workaround}
			claims := append(scripts[i].claims(), "converged", engine.ExitsClaim)
			return Mutant{Workaround: workaround, Scenario: s, Claims: claims}, true
		}
	}
	for _, e := range availableOn(goos, tests) {
		if e.Name == entryName {
			run := testRun{entries: []testEntry{e}, disabledWorkaround: workaround}
			return Mutant{Workaround: workaround, Scenario: run.scenario(), Claims: append(e.claims(), allTestsClaim)}, true
		}
	}
	return Mutant{}, false
}
