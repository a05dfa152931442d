package gate_test

import (
	"testing"

	"github.com/unibus/unibus/reports/gate"
)

func TestRegressionsAreRequiredOfRunsThatHaveThem(t *testing.T) {
	const stored, strict = "require: [a]\n", "require: [a]\nrequire_regressions: true\n"
	both := []string{"r-1", "r-2"}
	for name, c := range map[string]struct {
		policy   string
		has, ran []string
		lost     int
		want     gate.Outcome
	}{
		"all ran":              {policy: strict, has: both, ran: both, want: gate.Passed},
		"one was not selected": {policy: strict, has: both, ran: both[:1], want: gate.Inconclusive},
		"a bug is back":        {policy: strict, has: both, ran: both, lost: 1, want: gate.Failed},
		"a stored run":         {policy: strict, want: gate.Passed},
		"a stored policy":      {policy: stored, has: both, want: gate.Passed},
	} {
		out, p := t.TempDir(), plan(append([]string{"a"}, c.ran...)...)
		p.Regressions = c.has
		dirs := []string{bundle(t, out, p, "a", 0, nil)}
		for _, scenario := range c.ran {
			dirs = append(dirs, bundle(t, out, p, scenario, c.lost, nil))
		}
		if d := decide(t, c.policy, dirs); d.Outcome != c.want {
			t.Errorf("%s: %s, want %s: %v", name, d.Outcome, c.want, d.Findings)
		}
	}
	if p, err := gate.Default(); !p.RequireRegressions {
		t.Errorf("the built-in policy does not require them (%v)", err)
	}
}
