package engine_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

func TestDataRaceFails(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const report = "WARNING: DATA RACE\nRead at 0x01 by goroutine 8:\n  server.get()\n      /src/store.go:20 +0xb0\n\n"
	for output, holds := range map[string]bool{"": true, report: false} {
		s := enginetest.Scenario(engine.ExpectExit("n2", 1, "refused"), exitN2(1, output+"[FTL] refused\n"))
		s.Claims = func(*engine.Run) []reports.Claim { return nil }
		got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t},
			func(set *engine.Settings) { set.Build.Race = true })
		i := slices.IndexFunc(got.Claims, func(c reports.ClaimResult) bool { return c.Claim.ID == "no-data-race" })
		if i < 0 || got.Claims[i].Satisfied != holds ||
			!holds && !strings.Contains(got.Why, "on n2: read in server.get (store.go:20)") {
			t.Errorf("with the output %q the status is %s: %s", output, got.Status, got.Why)
		}
	}
}
