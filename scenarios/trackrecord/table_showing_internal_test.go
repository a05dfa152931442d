package trackrecord

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
)

// A run of seeded bugs keeps the outcomes of a table that calls them "showing", and writes its own
// table too.
func TestFormerTables(t *testing.T) {
	out := t.TempDir()
	const former = `{"format": "unibus-track-record/1", "rows": [{"bug": "6888", "version": "v2.10.22", "ran": true,
		"runs": 1, "shown": 1, "showing": "reproduced", "controls": [{"version": "v2.10.24", "showing": "clean"}]}]}`
	if err := os.WriteFile(filepath.Join(out, trackJSON), []byte(former), 0o600); err != nil {
		t.Fatal(err)
	}
	m := mutantRun{flags: &runner.Options{Out: out}, rows: []mutantRow{
		{Bug: "cas-ignored", Scenario: "a", Finding: regress.Finding{Outcome: regress.NotReproduced, Reason: "why"}},
	}}
	if err := m.write(); err != nil {
		t.Fatal(err)
	}
	for file, wants := range map[string][]string{
		trackMarkdown:  {"**reproduced** (1 of 1 runs)", "v2.10.24: clean"},
		trackJSON:      {`"outcome": "reproduced"`, `"outcome": "not reproduced"`},
		"mutants.json": {`"bug": "cas-ignored"`, `"caught": false`},
		"mutants.md":   {"| a | **not caught**: why |"},
	} {
		b, err := os.ReadFile(filepath.Join(out, file))
		for _, want := range wants {
			if err != nil || !strings.Contains(string(b), want) {
				t.Errorf("%s lacks %q (%v):\n%s", file, want, err, b)
			}
		}
	}
}
