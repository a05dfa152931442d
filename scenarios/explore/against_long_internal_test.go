//go:build long

package explore

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

// The server under test loses messages when its power fails.
func TestOnlyWhatTheBaselineLacksIsAFinding(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	target := Target{Build: "nats-server@" + program.LatestServer, Nodes: 1, Sync: "2m"}
	var log strings.Builder
	s := must(must(Prepare(t.Context(), target, nil))(t).Against(t.Context(), target.Build, &log))(t)
	opts := Options{Runs: 4, Workloads: []string{"publish"}, Stages: []string{Running}, Verbs: []string{"power-failure"},
		AllNew: true}
	if sum := must(Explore(t.Context(), s, opts))(t); sum.Findings()+sum.Undecided() > 0 || len(sum.Aside) == 0 {
		t.Errorf("against itself: %v, %+v", sum, sum.Aside)
	}
	s.baseline.Sync, opts.Findings = "always", 1
	if sum := must(Explore(t.Context(), s, opts))(t); sum.Findings() == 0 {
		t.Errorf("against a server that syncs: %v, %+v", sum, sum.Aside)
	}
	if !strings.Contains(log.String(), "it repeats in 8 of ") {
		t.Errorf("the comparison shows no progress:\n%s", &log)
	}
}
