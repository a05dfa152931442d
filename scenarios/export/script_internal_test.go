package export

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// exportScript writes the test of an experiment to dir. The steps begin in line 3.
func exportScript(t *testing.T, dir string, steps ...string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	text := "streams: [{name: S, subjects: [s]}]\nscript:\n- " + strings.Join(steps, "\n- ")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	test, _, err := ReadScript(path)
	if err != nil {
		t.Fatal(err)
	}
	test.caveats = []string{"the check of model-allows"}
	if _, err := test.Write(dir); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyATestWithAllFaultsCanReportABug(t *testing.T) {
	for fault, omits := range map[string]bool{"isolate": true, "stop": false} {
		dir := filepath.Join(t.TempDir(), "test")
		exportScript(t, dir, fault+": {target: n1, label: x}", "{publish: s, want: {error: true}}", "heal: x")
		for file, want := range map[string]string{
			"reproduce_test.go": `c.omitted = "isolate on n1 (line 3)"`,
			"README.md":         "cannot report a bug",
		} {
			text, err := os.ReadFile(filepath.Join(dir, file))
			if err != nil || strings.Contains(string(text), want) != omits {
				t.Errorf("%s: %s should contain %q: %t (%v)\n%s", fault, file, want, omits, err, text)
			}
		}
	}
	all := slices.Concat(scriptHelpers, connectionHelpers, subscriptionHelpers, backupHelpers)
	if n := strings.Count(string(all), `"BUG`); n != 1 {
		t.Errorf("%d places report a bug; only clients.bug may, because it knows what the test omits", n)
	}
}
