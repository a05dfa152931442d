package gate_test

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
)

func TestAServerThatLacksFixesIsNotApproved(t *testing.T) {
	for embeds, want := range map[string]gate.Outcome{
		"v2.15.3": gate.Failed, "v2.15.4-RC.1": gate.Failed, "v2.15.4": gate.Passed, "v2.15.10": gate.Passed,
		"": gate.Passed, // plain nats-server, or a proof of an earlier release
	} {
		dir := testRun(t, t.TempDir(), plan("a"), "a", 0, func(ev *reports.Evidence) { ev.Build.Embeds = embeds })
		if d := decide(t, "require: [a]", []string{dir}); d.Outcome != want {
			t.Errorf("with nats-server %q the outcome is %s, want %s: %v", embeds, d.Outcome, want, d.Findings)
		}
	}
}
