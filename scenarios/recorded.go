package scenarios

import (
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
)

// Expected returns what a gate must find in the bundle of a recorded run: the family and the claims
// of the scenario in this catalogue. A user's own regression has the claims that its bundle records.
func Expected(ev reports.Evidence, h *history.History) (gate.Expected, error) {
	for _, s := range All() {
		if s.Name != ev.Scenario || s.Variant() != ev.Variant {
			continue
		}
		if ev.NotRun != "" {
			return gate.Expected{Family: s.Family}, nil
		}
		claims, err := engine.RecordedClaims(s, ev, h)
		return gate.Expected{Family: s.Family, Claims: claims}, err
	}
	if ev.Family == regressions.UserFamily {
		return gate.Expected{Family: ev.Family, Claims: ev.Claims}, nil
	}
	return gate.Expected{}, fmt.Errorf("this version has no scenario %s; if it is an experiment, which cannot approve a "+
		"build, check it with 'chaos verify'", ev.Name())
}

// SetsSync reports whether a scenario sets JetStream's sync policy itself.
func SetsSync(scenario string) bool {
	for _, s := range All() {
		if s.Name == scenario {
			return s.Cluster.Sync != ""
		}
	}
	return false
}
