package experiment_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/plan"
)

func TestPlanWithAScriptRejectsChecks(t *testing.T) {
	p := planOf(t, "streams: [{name: S, subjects: [s]}]\nscript: [publish: s]")
	if err := p.Check(); err != nil {
		t.Fatal(err)
	}
	for _, p.Checks = range []plan.Checks{{LongestWriteGap: 1}, {FailedPublishes: new(0)}} {
		if err := p.Check(); err == nil || !strings.Contains(err.Error(), "checks") {
			t.Errorf("%+v: got %v, want an error about the checks", p.Checks, err)
		}
	}
}
