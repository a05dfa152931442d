//go:build long

package simulated_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// TestQuorumAndScaling tests membershipd where a real cluster would mostly wait. In virtual time a
// busy machine delays nothing, so the claims hold the daemon to the times that it promises.
func TestQuorumAndScaling(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds both servers for the simulation")
	}
	names := []string{"lone-node-leader", "lone-node-frozen", "r1-spof", "r1-to-r3"}
	proofs, err := runner.Run(t.Context(), &runner.Options{
		Scenarios: strings.Join(names, ","), SUT: string(cluster.Membershipd), Backend: inside.Name,
		Seed: 1, Seeded: true, Procs: 2, Out: t.TempDir(),
	}, t.Output())
	if err != nil || len(proofs) != len(names) {
		t.Fatalf("%d proofs: %v", len(proofs), err)
	}
	for _, p := range proofs {
		if p.Status != reports.StatusPass {
			t.Errorf("%s: %s: %s", p.Evidence.Scenario, p.Status, p.Why)
		}
	}
}
