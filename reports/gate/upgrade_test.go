package gate_test

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
)

func TestAPolicyCanDemandARealUpgrade(t *testing.T) {
	const strict = "require_real_upgrade: true\n"
	const standIn = "" // the present source, in place of the earlier build
	for name, c := range map[string]struct {
		policy, from, variant string
		want                  gate.Outcome
	}{
		"from another build":          {strict, other, "", gate.Passed},
		"from a stand-in":             {strict, standIn, "", gate.Inconclusive},
		"from itself":                 {strict, digest, "", gate.Inconclusive},
		"of another program":          {strict, other, "nats-server", gate.Inconclusive},
		"by default, from another":    {"", other, "", gate.Passed},
		"by default, from a stand-in": {"", standIn, "", gate.Inconclusive},
		"by default, from itself":     {"", digest, "", gate.Inconclusive},
		"waived":                      {"require_real_upgrade: false\n", standIn, "", gate.Passed},
	} {
		out, p := t.TempDir(), plan("a", "b")
		dirs := []string{testRun(t, out, p, "a", 0, nil), testRun(t, out, p, "b", 0, func(ev *reports.Evidence) {
			ev.UpgradedFrom, ev.Variant = c.from, c.variant
			if c.from == standIn {
				ev.StandsInFor = "the last release"
			}
		})}
		if d := decide(t, "require: [a]\n"+c.policy, dirs); d.Outcome != c.want {
			t.Errorf("%s: %s, want %s: %v", name, d.Outcome, c.want, d.Findings)
		}
	}
}
