package checkup

import (
	"maps"
	"slices"
	"sync"
)

// gaps collects what a look has not examined. It is safe for concurrent use.
type gaps struct {
	mu     sync.Mutex
	skips  map[string][]string // by what they need
	misses []string
}

// skip notes something that the given access does not allow, and what it needs.
func (g *gaps) skip(what, needs string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.skips == nil {
		g.skips = map[string][]string{}
	}
	g.skips[needs] = append(g.skips[needs], what)
}

// miss notes something that the cluster should have told, and why it has not. This makes the
// report incomplete.
func (g *gaps) miss(what, why string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.misses = append(g.misses, what+": "+why)
}

// addSkips adds what was noted to groups.
func (g *gaps) addSkips(groups []Skipped) []Skipped {
	for _, needs := range slices.Sorted(maps.Keys(g.skips)) {
		at := slices.IndexFunc(groups, func(s Skipped) bool { return s.Needs == needs })
		if at < 0 {
			at, groups = len(groups), append(groups, Skipped{Needs: needs})
		}
		groups[at].Checks = append(groups[at].Checks, several(sortedOnce(g.skips[needs]))...)
	}
	return groups
}

func sortedOnce(lines []string) []string { return slices.Compact(slices.Sorted(slices.Values(lines))) }
