package scenarios_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operations"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// TestUpgradeDemandsAnotherServerUnlessBothBuildsHaveTheSame also derives the claims again, as the gate does.
func TestUpgradeDemandsAnotherServerUnlessBothBuildsHaveTheSame(t *testing.T) {
	t.Parallel()
	const binary, both = `[["before","after"]]`, `[["before","after"],["server_before","server_after"]]`
	const kind = cluster.Membershipd
	s := operations.RollingUpgrade(false)
	for _, c := range []struct{ from, to, differ string }{
		{"v2.15.3", "v2.15.3", binary}, {"v2.15.3", "v2.15.4", both}, {"", "", both},
	} {
		set := enginetest.DryRun(t, s, kind, 1, false).Settings
		set.Build.Embeds, set.Previous = c.to, map[cluster.Kind]cluster.Build{kind: {Embeds: c.from}}
		r, err := engine.DryRun(s, set)
		noError(t, err)
		ev := reports.Evidence{Format: reports.EvidenceFormat, Scenario: s.Name, Family: s.Family, Seed: set.Seed,
			Build: reports.Build{Kind: string(kind)}}
		ev.Claims, ev.Inputs, err = r.Claims()
		noError(t, err)
		noError(t, keepsClaims(ev))
		if got := demands(ev.Claims)["upgraded"]; !strings.Contains(got, `"differ":`+c.differ) {
			t.Errorf("from %q to %q: %s", c.from, c.to, got)
		}
	}
}
