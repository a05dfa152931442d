package script_test

import (
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/cluster"
)

func TestTogether(t *testing.T) {
	publish := script.Step{Do: script.Request, Subject: "S.S2", Data: "m"}
	wait := func(seconds int) script.Step {
		return script.Step{Do: script.Wait, For: faults.Duration(time.Duration(seconds) * time.Second)}
	}
	onAll := func(do script.Kind, verb, label string) script.Step {
		return script.Step{Do: do, Fault: engine.StepSpec{Verb: verb, Label: label,
			Target: faults.Target{Role: faults.RoleAll}}}
	}
	entry := func(prefix string, steps ...script.Step) script.Script {
		create := script.Step{Do: script.Request, Subject: "$JS.API.STREAM.CREATE.S", Data: `{"subjects":["S.>"]}`}
		return script.Script{Steps: append([]script.Step{create}, steps...)}.Prefixed(prefix)
	}
	joined := script.Merge(
		entry("a", wait(5), publish, onAll(script.Fault, "kill", "x"), wait(2)),
		entry("c", onAll(script.Fault, "stop", "x"), publish, onAll(script.Heal, "", "x")),
		entry("b", wait(1), onAll(script.Fault, "kill", "y"), publish))
	wantLines(t, joined,
		"STREAM.CREATE aS (subjects: [aS.>])", "wait 4s", "STREAM.CREATE bS (subjects: [bS.>])", "wait 1s",
		"publish aS.S2", "kill on all and recover", "wait 2s", "publish bS.S2",
		"STREAM.CREATE cS (subjects: [cS.>])", "stop on all", "publish cS.S2", "heal stop on all")
	if err := joined.Check(cluster.Single(3, 0)); err != nil || joined.Steps[4].Data == joined.Steps[7].Data {
		t.Errorf("the script cannot run, or two messages have one payload: %v", err)
	}
}

func TestRefused(t *testing.T) {
	const refusal = `{"error":{"err_code":10005,"description":"no peers"}}`
	h := record("taken", "", `{"seq":1}`, "expected", "", refusal, "needed", "", refusal)
	var s script.Script
	for i, got := range []string{"", "error 10052", ""} {
		h.Ops[i].Prev = uint64(i + 1)
		s.Steps = append(s.Steps, script.Step{Do: script.Request, Subject: h.Ops[i].Key, Got: got})
	}
	if got := s.MissedSteps(h); !slices.Equal(got, []string{"step 3, publish needed: error 10005 (no peers)"}) {
		t.Errorf("refused: %q", got)
	}
}

func TestADeniedSubscriptionIsRefused(t *testing.T) {
	denial := history.Refusal{Answer: `Permissions Violation for Subscription to "secret"`}
	s := script.Script{Steps: []script.Step{{Do: script.Subscribe, Subject: "open", Line: 1},
		{Do: script.Subscribe, Subject: "secret", Line: 2}}}
	got := s.MissedSteps(&history.History{Events: []history.Event{denial.Event()}})
	if !slices.Equal(got, []string{"line 2, subscribe secret: " + denial.Answer}) {
		t.Errorf("refused: %q", got)
	}
}
