package checkup

import (
	"maps"
	"slices"
	"sync"
)

// A checkup takes a snapshot of what a live cluster reports about itself, and checks it for problems. This file records
// what could not be checked, so that the report does not present it as healthy.

// gaps records what a snapshot does not cover. Its recordSkipped and recordMissing methods are safe
// for concurrent use.
type gaps struct {
	mu     sync.Mutex
	skips  map[string][]string // what was skipped, keyed by what is needed to check it
	misses []string
}

// recordSkipped records something that cannot be checked with the available access or data, and what is
// needed to check it. The report stays complete.
func (g *gaps) recordSkipped(what, needs string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.skips == nil {
		g.skips = map[string][]string{}
	}
	g.skips[needs] = append(g.skips[needs], what)
}

// recordMissing records something that the cluster should have reported, and why it did not. This makes the
// report incomplete.
func (g *gaps) recordMissing(what, why string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.misses = append(g.misses, what+": "+why)
}

// appendSkipped merges the recorded skips into groups, which has one entry for each need.
func (g *gaps) appendSkipped(groups []Skipped) []Skipped {
	for _, needs := range slices.Sorted(maps.Keys(g.skips)) {
		at := slices.IndexFunc(groups, func(s Skipped) bool { return s.Needs == needs })
		if at < 0 {
			at = len(groups)
			groups = append(groups, Skipped{Needs: needs})
		}
		// several shortens a long list, and ends it with "and N more".
		groups[at].Checks = append(groups[at].Checks, several(sortedUnique(g.skips[needs]))...)
	}
	return groups
}

func sortedUnique(lines []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(lines)))
}
