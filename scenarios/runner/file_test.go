package runner_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/runner"
)

func TestTextOfAPlanStaysText(t *testing.T) {
	const content = `{"format": "unibus-plan/1", "name": "a", "doc": "\u001b[2J", "left_out": ["\u001b[2J"],
		"topology": {}, "workloads": [{"do": "publish", "to": "A"}],
		"steps": [{"verb": "wait", "label": "\u001b[2J", "for": "1s"}]}`
	path := filepath.Join(t.TempDir(), "it's $HOME.json")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	dryRun := func(asJSON bool) string {
		var out strings.Builder
		o := runner.Options{Backend: "auto", DryRun: true, JSON: asJSON}
		if err := runner.RunFile(t.Context(), &o, &out, path); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if got := dryRun(false); strings.Contains(got, "\x1b") || strings.Count(got, "[2J") != 3 {
		t.Errorf("the terminal gets %q", got)
	}
	if got := dryRun(true); !strings.Contains(got, `it'\\''s $HOME.json'"`) {
		t.Errorf("the command does not quote the path: %s", got)
	}
}
