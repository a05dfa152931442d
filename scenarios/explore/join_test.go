package explore_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
)

func TestTheSameScriptIsOneFinding(t *testing.T) {
	dir := t.TempDir()
	for name, script := range map[string]string{"a": "limit-forgotten", "b": "purged-counted", "d": "limit-forgotten"} {
		b, err := os.ReadFile("../regress/testdata/scripts/" + script + ".json")
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name+".small.json"), b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s := explore.Summary{Causes: []explore.Cause{{File: "a.json", Runs: 1}, {File: "b.json", Runs: 2},
		{File: "c.json", Runs: 4}, {File: "d.json", Runs: 8, Examples: "e.json"}, {File: "f.json", Runs: 16}}}
	want := []explore.Cause{{File: "a.json", Runs: 9, Examples: "d.json e.json"}, s.Causes[1], s.Causes[2], s.Causes[4]}
	if err := s.JoinScripts(dir); err != nil || !slices.Equal(s.Causes, want) {
		t.Errorf("the causes are %+v, want %+v (%v)", s.Causes, want, err)
	}
}
