package everyday

import (
	"encoding/json"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// A dry run chooses no leader, so the tests of the catalogue do not see these claims.
func TestEveryScenarioBoundsItsBystanders(t *testing.T) {
	for _, s := range Scenarios() {
		r := enginetest.DryRun(t, s, cluster.Membershipd, 1, false)
		r.Chosen[leaderLabel] = r.Plan.Nodes()[:1]
		demanded := map[string]json.RawMessage{}
		for _, c := range s.Claims(r) {
			if !c.Information {
				demanded[c.ID] = c.Spec.Params
			}
		}
		if demanded["tasks-intact"] == nil || demanded["pipeline-intact"] == nil {
			t.Errorf("%s does not look for their lost writes", s.Name)
		}
		var pause check.Disruption
		if err := json.Unmarshal(demanded["pause-2s"], &pause); err != nil {
			t.Fatal(err)
		}
		if once := pause.Apart["once"]; !once.None || once.MaxWaitSeconds != 15 {
			t.Errorf("%s lets a publish fail, or a worker stall: %+v", s.Name, once)
		}
		if pipeline := pause.Apart["pipeline"]; !pipeline.None || pipeline.OrderOf != events {
			t.Errorf("%s lets a pipeline lose its order: %+v", s.Name, pipeline)
		}
	}
}
