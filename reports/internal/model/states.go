package model

import (
	"fmt"
	"maps"
	"slices"
)

// states names the situations of a history without their particulars. For each kind of stream these are
// the outcomes of requests, the causes of removals, and the requests that met each other.
func (m *model) states() []string {
	seen := map[string]bool{}
	for _, s := range m.streams {
		config := s.configs.at(forever)
		kind := fmt.Sprintln(config.Storage, config.Retention, config.Replicas > 1)
		for _, e := range s.entries {
			seen[kind+"removal by "+e.cause] = true
		}
		var last *call
		for _, c := range s.calls {
			seen[fmt.Sprint(kind, c.api, c.code, c.effect)] = true
			if c.effect != yes {
				continue
			}
			if last != nil && last.Overlaps(c.Span) {
				seen[last.api+" meets "+c.api] = true
			}
			last = c
		}
	}
	return slices.Sorted(maps.Keys(seen))
}
