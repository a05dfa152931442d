package regress_test

import (
	"flag"
	"iter"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
)

var update = flag.Bool("update", false, "rewrite docs/known-bugs.md and, with the tag long, the findings in testdata")

// inherited are the bugs with a script that membershipd has too.
var inherited []string

// scripts yields the findings in testdata/scripts, each with its bug ID.
func scripts(t *testing.T) iter.Seq2[string, explore.Finding] {
	files, err := filepath.Glob("testdata/scripts/*.json")
	if len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	return func(yield func(string, explore.Finding) bool) {
		for _, file := range files {
			f, err := explore.ReadFinding(file)
			if err != nil {
				t.Fatal(err)
			}
			if !yield(strings.TrimSuffix(filepath.Base(file), ".json"), f) {
				return
			}
		}
	}
}
