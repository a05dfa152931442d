package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
)

func TestExploreRefusesACommandLine(t *testing.T) {
	file := filepath.Join(t.TempDir(), "chaos.yaml")
	if err := os.WriteFile(file, []byte("app: {run: 'false'}\nfaults: [{fault: kill}]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err := (&exploreFlags{target: explore.Target{Experiment: file}}).explore(t.Context(), &out)
	if err == nil || !strings.Contains(err.Error(), "chaos run --backend process") || out.Len() > 0 {
		t.Errorf("got %v, after %q", err, &out)
	}
}

func TestExploreNamesEachCauseWithItsFile(t *testing.T) {
	var out strings.Builder
	saved, s := &findingWriter{dir: t.TempDir(), out: &out}, explore.Summary{Runs: 9, Failed: map[string]int{"a-b": 5}}
	for i, cause := range []string{"no leader", "copies differ"} {
		if err := saved.save(explore.Finding{Failure: explore.Failure{Claim: "a", Code: "b"}, Cause: cause}); err != nil {
			t.Fatal(err)
		}
		s.Causes = append(s.Causes, explore.Cause{Name: "a-b", Text: cause, Runs: 2 + i})
	}
	saved.addFilesTo(s)
	if err := saveSummary(&out, saved.dir, s); err == nil || !strings.Contains(err.Error(), "2 findings") {
		t.Errorf("the verdict is %v", err)
	}
	for _, want := range []string{"2  a-b.json: no leader", "3  a-b-2.json: copies differ"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in:\n%s", want, &out)
		}
	}
}

func TestExploreAbridgesALongFinding(t *testing.T) {
	var out strings.Builder
	f := explore.Finding{Failure: explore.Failure{Claim: "a", Code: "b"}}
	f.Steps = slices.Repeat([]engine.StepSpec{{Verb: "kill", At: new(faults.Duration)}}, 193)
	saved := &findingWriter{dir: t.TempDir(), out: &out}
	if err := saved.save(f); err != nil {
		t.Fatal(err)
	}
	if strings.Count(out.String(), "kill on") != 29 ||
		!strings.Contains(out.String(), "164 more steps; see "+saved.saved[0].file) {
		t.Error(&out)
	}
}

func TestExploreWithoutEvidenceDoesNotPass(t *testing.T) {
	for inconclusive, passes := range map[int]bool{1: true, 2: false} {
		var out strings.Builder
		err := saveSummary(&out, t.TempDir(), explore.Summary{Runs: 3, Inconclusive: inconclusive})
		want := english.Plural(inconclusive, "run", "") + " inconclusive"
		if (err == nil) != passes || !strings.Contains(out.String(), want) {
			t.Errorf("%d of 3 runs are inconclusive: %v\n%s", inconclusive, err, &out)
		}
	}
}

func TestExploreListsKnownBugsApart(t *testing.T) {
	var out strings.Builder
	known := []explore.Cause{{Name: "a-b", Runs: 3, Bug: "job-stays", File: "known-job-stays.json"}}
	err := saveSummary(&out, t.TempDir(), explore.Summary{Runs: 9, Known: known})
	for _, want := range []string{"0 findings", "known bug job-stays: a job", "3  known-job-stays.json"} {
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("the verdict is %v; want none, and %q in:\n%s", err, want, &out)
		}
	}
}

func TestExportDoesNotClearTheDaemon(t *testing.T) {
	for want, f := range map[string]explore.Finding{
		"may still be at fault":      {Baseline: "fails too"},
		"membershipd@abcdef0 passes": {Baseline: "passes", Against: "membershipd@abcdef0"},
		"seeded bug cas-ignored":     {Target: explore.Target{Mutant: "cas-ignored"}},
	} {
		if got := attributeBug(f); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
