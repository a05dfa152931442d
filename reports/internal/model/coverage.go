package model

import (
	"fmt"
	"maps"
	"slices"
)

// coverageStates returns the kinds of situations that occur in the history, without names,
// sequences or times. They are the call outcomes and the causes of removals for each kind of
// stream, and the pairs of APIs whose calls overlapped.
func (m *model) coverageStates() []string {
	seen := map[string]bool{}
	for _, s := range m.streams {
		config := s.configs.at(forever)
		kind := fmt.Sprintln(config.Storage, config.Retention, config.Replicas > 1)
		for _, e := range s.entries {
			seen[kind+"removal by "+e.removalCause.id] = true
		}
		var prev *call
		for _, c := range s.calls {
			seen[fmt.Sprint(kind, c.api, c.errCode, c.tookEffect)] = true
			if c.tookEffect != yes {
				continue
			}
			if prev != nil && prev.applied.Overlaps(c.applied) {
				seen[prev.api+" meets "+c.api] = true
			}
			prev = c
		}
	}
	return slices.Sorted(maps.Keys(seen))
}
