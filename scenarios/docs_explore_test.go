package scenarios_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
)

// The manual names every fault and stage of exploration. 'chaos explore --help' generates the list of workloads.
func TestPageOfExploreIsComplete(t *testing.T) {
	named := namesIn(t, "../docs/explore.md")
	usual, optional := explore.Verbs()
	for _, name := range slices.Concat(usual, optional, explore.Stages()) {
		if !named[name] {
			t.Errorf("docs/explore.md does not name %s", name)
		}
	}
}
