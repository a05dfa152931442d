//go:build long

package simulated_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// The run without the flag also shows that the harness knows the daemon's default.
func TestShortFailoverFailsWithoutItsFlag(t *testing.T) {
	daemon := newCrashes(t)
	r, build := daemon.runner, daemon.build
	list, err := scenarios.Select(scenarios.All(), "short-failover", false)
	must(t, err)
	without := build
	without.TakesFailoverAfter = false
	for want, b := range map[time.Duration]cluster.Build{failover.ShortTimeout: build, failover.DefaultTimeout: without} {
		p, err := r.Run(t.Context(), list[0], simulated.Job{Scenario: list[0].Name, RunID: "test", Seed: 1, Build: b,
			Density: 1, PlainText: true, Env: reports.Environment{Backend: inside.Name}}, t.TempDir(), nil)
		must(t, err)
		var recorded struct {
			After time.Duration `json:"failover_after"`
		}
		must(t, json.Unmarshal(p.Evidence.Inputs, &recorded))
		slow := slices.ContainsFunc(p.Failed(), func(c reports.ClaimResult) bool {
			return c.Claim.ID == "write-gap" && c.Result.Code == check.CodeGapTooLong
		})
		passed := p.Status == reports.StatusPass
		if recorded.After != want || passed != b.TakesFailoverAfter || slow == passed {
			t.Errorf("with %v, recorded as %v: %s: %s", want, recorded.After, p.Status, p.Why)
		}
	}
}
