package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
)

func TestExtensionsMatchInAnyCase(t *testing.T) {
	const script = "streams: [{name: S, subjects: [s]}]\nscript: [{publish: s}]\n"
	for _, c := range []struct{ name, content, want string }{
		{"chaos.YAML", script, "the script:"},
		{"chaos.Yml", script, "the script:"},
		{"plan.JSON", "{", "is not a single JSON value"},
	} {
		path := filepath.Join(t.TempDir(), c.name)
		if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := inProcess(t, "run", path, "--dry-run"); !strings.Contains(got.out+got.err, c.want) {
			t.Errorf("%s: want %q in %+v", c.name, c.want, got)
		}
	}
	if got := explore.SmallFile("lost.JSON"); got != "lost.small.json" {
		t.Errorf("lost.JSON is shrunk to %s", got)
	}
}
