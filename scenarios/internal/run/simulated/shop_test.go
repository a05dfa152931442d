//go:build long

package simulated_test

import (
	"cmp"
	"io"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// The switches of the example are named after the codes that they must fail with.
func TestEachBugOfTheShopIsFound(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server and the shop for the simulation")
	}
	for _, bug := range []string{"", "retry-without-id", "retry-after-window", "publish-lost", "acked-without-work",
		"repeated-effect", "ack-wait-exceeded", "never-reconnected", "one-server", "stays-silent", "slow-consumer"} {
		f, err := experiment.Read("../../../experiment/examples/shop/chaos.yaml")
		must(t, err)
		f.App.Env["SHOP_BUG"] = bug
		proofs, err := runner.RunPlan(t.Context(), &runner.Options{Backend: inside.Name, Seed: 1, Seeded: true, Procs: 1,
			Out: t.TempDir()}, io.Discard, f.Plan())
		if len(proofs) != 1 {
			t.Fatalf("%q: %v", bug, err)
		}
		first := ""
		for _, c := range proofs[0].Claims {
			first = cmp.Or(first, c.Result.Code)
		}
		if first != bug || (bug == "") != (proofs[0].Status == reports.StatusPass) {
			t.Errorf("%q: %s: %s", bug, proofs[0].Status, proofs[0].Why)
		}
	}
}
