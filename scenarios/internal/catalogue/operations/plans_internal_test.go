package operations

import (
	"testing"

	"github.com/unibus/unibus/scenarios/internal/plan"
)

func TestPlansOfTheCatalogueAreValid(t *testing.T) {
	for _, p := range []plan.Plan{growth(), rollout(), lostCluster(), leafCutOff()} {
		if err := p.Check(); err != nil {
			t.Errorf("%s: %v", p.Name, err)
		}
	}
}
