package regress_test

import (
	"bytes"
	"flag"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

var update = flag.Bool("update", false, "rewrite the pages, and with the tag long the findings in testdata")

// inherited are the bugs with a script that membershipd has too.
var inherited = []string{"batch-at-limit", "expected-wildcard", "filter-ignored", "mirror-shifted",
	"mirror-unlimited", "paced-redelivery"}

// scripts yields them by the id of their bug.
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

func TestPageShowsTheScripts(t *testing.T) {
	var all []string
	for id, f := range scripts(t) {
		bug, notes := program.KnownBug(id), f.Circumstances()
		notes = notes[:len(notes)-1] // the stage
		if f.Topology == "one" {
			notes = append([]string{"1 node"}, f.Settings...)
		}
		if !bug.Affects("v2.15.4") {
			notes = append(notes, "fixed in 2.15.4")
		}
		if slices.Contains(inherited, id) {
			notes = append(notes, "also on membershipd")
		}
		steps := strings.NewReplacer(", storage: file", "", ", subjects: [S1.>]", "").Replace(strings.Join(f.Lines(), "\n"))
		all = append(all, fmt.Sprintf("[%s](testdata/scripts/%[1]s.json) (%s): %s\n\n```\n%s\n```\n", id,
			strings.Join(notes, ", "), bug.What, steps))
	}
	page, err := os.ReadFile("FINDINGS.md")
	if err != nil {
		t.Fatal(err)
	}
	others := regexp.MustCompile("(?m)^\\| [\\[`\\d]").FindAll(page, -1)
	want := regexp.MustCompile(`(?s)<!-- generated -->.*<!-- end -->`).ReplaceAllLiteral(page, fmt.Appendf(nil,
		"<!-- generated -->\n%d are confirmed. The %d in the tables below are not.\n\n%s<!-- end -->", len(all), len(others),
		strings.Join(all, "\n")))
	if *update {
		page, err = want, os.WriteFile("FINDINGS.md", want, 0o644)
	}
	if err != nil || !bytes.Equal(page, want) {
		t.Errorf("FINDINGS.md is outdated: go test ./scenarios/regress -run Page -update (%v)", err)
	}
}
