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

func TestAScriptCanAllowALoss(t *testing.T) {
	p := planOf(t, "streams: [{name: S, subjects: [s]}]\nchecks: {lost_messages: any}\nscript: [publish: s]")
	if err := p.Check(); err != nil || !p.Checks.AllowLoss {
		t.Errorf("the checks are %+v: %v", p.Checks, err)
	}
}

func TestAScriptTakesNoOtherChecks(t *testing.T) {
	for _, check := range []string{"app_recovery: 5s", "recovery: 5s"} {
		_, err := read(t, "streams: [{name: S, subjects: [s]}]\nchecks: {"+check+"}\nscript: [publish: s]")
		if err == nil || !strings.Contains(err.Error(), ":2: of the checks, only lost_messages") {
			t.Errorf("%s gives %v", check, err)
		}
	}
}
