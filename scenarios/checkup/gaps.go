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

// recordSkipped records something that a verdict of "healthy" does not depend on, such as a message sample, and what
// is needed to check it. The report stays complete.
func (g *gaps) recordSkipped(what, needs string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.skips == nil {
		g.skips = map[string][]string{}
	}
	g.skips[needs] = append(g.skips[needs], what)
}

// recordMissing records something that a verdict of "healthy" depends on, and why it could not be checked. This makes
// the report incomplete.
func (g *gaps) recordMissing(what, why string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.misses = append(g.misses, what+": "+why)
}

// skipped returns the recorded skips, with one group for each need.
func (g *gaps) skipped() (groups []Skipped) {
	for _, needs := range slices.Sorted(maps.Keys(g.skips)) {
		// several shortens a long list, and ends it with "and N more".
		groups = append(groups, Skipped{Checks: several(sortedUnique(g.skips[needs])), Needs: needs})
	}
	return groups
}

func sortedUnique(lines []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(lines)))
}
