package gate_test

import (
	"maps"
	"strings"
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
		dirs := []string{testRun(t, out, p, "a", 0, nil)}
		for _, scenario := range c.ran {
			dirs = append(dirs, testRun(t, out, p, scenario, c.lost, nil))
		}
		if d := decide(t, c.policy, dirs); d.Outcome != c.want {
			t.Errorf("%s: %s, want %s: %v", name, d.Outcome, c.want, d.Findings)
		}
	}
	if p, err := gate.Default(); !p.RequireRegressions {
		t.Errorf("the built-in policy does not require them (%v)", err)
	}
}

func TestWhatARunLeftOut(t *testing.T) {
	const strict = "require: [a]\nrequire_regressions: true\n"
	const waiver = strict + "allow_not_run: [tests]\n"
	tests, why := []string{"tests"}, map[string]string{"tests": "other source"}
	for name, c := range map[string]struct {
		policy  string
		has     []string
		leftOut map[string]string
		want    gate.Outcome
	}{
		"in a clone":               {strict, tests, why, gate.Inconclusive},
		"outside a clone":          {strict, nil, why, gate.Passed},
		"waived":                   {waiver, tests, why, gate.Passed},
		"waived, but not selected": {waiver, tests, nil, gate.Inconclusive},
	} {
		p := plan("a")
		p.Regressions, p.LeftOut = c.has, c.leftOut
		d := decide(t, c.policy, []string{testRun(t, t.TempDir(), p, "a", 0, nil)})
		if d.Outcome != c.want || !maps.Equal(d.NotTested, c.leftOut) {
			t.Errorf("%s: want %s, got %+v", name, c.want, d)
		}
	}
}

func TestDefaultScenariosAreRequiredOfRunsThatListThem(t *testing.T) {
	const stored, strict = "require: [a]\n", "require: [a]\nrequire_defaults: true\n"
	for name, c := range map[string]struct {
		policy, has string
		lost        int
		want        gate.Outcome
	}{
		"all ran":                  {strict, "a b-1", 0, gate.Passed},
		"one was not selected":     {strict, "a b-1 c", 0, gate.Inconclusive},
		"only its family ran":      {strict, "a b b-1", 0, gate.Inconclusive},
		"one could not run":        {strict, "a b-1", notRun, gate.Inconclusive},
		"the policy does allow it": {strict + "allow_not_run: [b]", "a b-1", notRun, gate.Passed},
		"a stored run":             {strict, "", 0, gate.Passed},
		"a stored policy":          {stored, "a b-1 c", 0, gate.Passed},
	} {
		out, p := t.TempDir(), plan("a", "b-1")
		p.Defaults = strings.Fields(c.has)
		d := decide(t, c.policy, []string{testRun(t, out, p, "a", 0, nil), testRun(t, out, p, "b-1", c.lost, nil)})
		if d.Outcome != c.want || (d.NotTested["b-1"] != "") != (c.lost == notRun) {
			t.Errorf("%s: want %s, got %+v", name, c.want, d)
		}
	}
	if p, err := gate.Default(); !p.RequireDefaults {
		t.Errorf("the built-in policy does not require them (%v)", err)
	}
}
