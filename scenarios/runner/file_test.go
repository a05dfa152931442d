package runner_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/runner"
)

func dryRun(t *testing.T, name, content string, asJSON bool) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	o := runner.Options{Backend: "auto", DryRun: true, JSON: asJSON}
	if err := runner.RunFile(t.Context(), &o, &out, path); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestTextOfAPlanStaysText(t *testing.T) {
	const content = `{"format": "unibus-plan/1", "name": "a", "doc": "\u001b[2J", "left_out": ["\u001b[2J"],
		"topology": {}, "workloads": [{"do": "publish", "to": "A"}],
		"steps": [{"verb": "wait", "label": "\u001b[2J", "for": "1s"}]}`
	if got := dryRun(t, "a.json", content, false); strings.Contains(got, "\x1b") || strings.Count(got, "[2J") != 3 {
		t.Errorf("the terminal gets %q", got)
	}
	if got := dryRun(t, "it's $HOME.json", content, true); !strings.Contains(got, `it'\\''s $HOME.json'"`) {
		t.Errorf("the command does not quote the path: %s", got)
	}
}

func TestDryRunShowsTheTimeLine(t *testing.T) {
	got := dryRun(t, "a.yaml", "faults: [{fault: kill, target: n1, at: 2s, for: 3s}]", false)
	if !strings.Contains(got, "n1 at 2s\n") || !strings.Contains(got, "heal fault-kill at 5s\n") {
		t.Errorf("the plan lacks the times:\n%s", got)
	}
}
