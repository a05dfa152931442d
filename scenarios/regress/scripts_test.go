package regress_test

import (
	"bytes"
	"fmt"
	"io"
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

func TestScripts(t *testing.T) {
	if testing.Short() {
		t.Skip("builds both servers for the simulation")
	}
	const runs = 12 // a few of the bugs are races
	for id, f := range scripts(t) {
		t.Run(id, func(t *testing.T) {
			if _, err := explore.Renew(t.Context(), built.setup(t, f.Target), f, runs, io.Discard); err != nil {
				t.Errorf("%s: %v", f.Build, err)
			}
			if slices.Contains(inherited, id) {
				return
			}
			f.Topology, f.Settings = "", nil
			daemon := built.setup(t, explore.Target{Build: "membershipd"})
			for res, err := range explore.Variations(t.Context(), daemon, f.Run, 1) {
				if err != nil || len(res.Failed)+len(res.Open) > 0 {
					t.Errorf("membershipd fails %+v, and leaves %v open (%v)", res.Failed, res.Open, err)
				}
			}
		})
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

// A node is away while a message of S1 expires and max_age is lifted. It returns with that message, and is healed.
func TestAHealingFailsTheStepIntact(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the daemon for the simulation")
	}
	f, err := explore.ReadFinding("testdata/healed/expired-while-away.json")
	if err != nil {
		t.Fatal(err)
	}
	res, err := explore.Replay(t.Context(), built.setup(t, f.Target), f, explore.Output{})
	if err != nil || len(res.Failed) != 1 ||
		!strings.Contains(res.Failed[0].Detail, "[stream S1]: the answer is a healing on n3") {
		t.Errorf("the script fails with %+v (%v)", res.Failed, err)
	}
}
