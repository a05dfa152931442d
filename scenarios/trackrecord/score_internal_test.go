package trackrecord

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
)

// Its messages name no bug, because some are held out.
func TestBenchmarkIsWellFormed(t *testing.T) {
	all, err := sampledBugs()
	parts, pulls := map[string]int{}, map[int]bool{}
	for i, b := range all {
		parts[b.part]++
		if pulls[b.Pull] || b.What == "" || b.Class == "" || len(b.Signatures) == 0 || !semver.IsValid(b.Has) ||
			semver.Compare(b.Has, b.Fixed) >= 0 {
			t.Errorf("bug %d is incomplete, or listed twice", i)
		}
		pulls[b.Pull] = true
		for _, s := range b.Signatures {
			if s.Check() != nil || len(s.Facts)+len(s.Text)+len(s.Errors)+len(s.Steps)+len(s.Features) == 0 {
				t.Errorf("bug %d has a signature that is malformed, or only a name", i)
			}
		}
	}
	if err != nil || parts[openPart] != 22 || parts[heldOutPart] != 11 {
		t.Errorf("the parts are %v (%v)", parts, err)
	}
}

// explored writes the folder of a release, with a finding for each text.
func explored(t *testing.T, dir, release string, texts ...string) {
	t.Helper()
	dir = filepath.Join(dir, release)
	s := explore.Summary{Target: explore.Target{Build: buildOf(release)}, Runs: 7}
	for _, text := range texts {
		file, err := explore.Finding{Failure: explore.Failure{Claim: "a", Code: "b", Detail: text},
			Run: explore.Run{Reseeds: []explore.Reseed{{}}}}.Save(dir)
		if err != nil {
			t.Fatal(err)
		}
		s.Causes = append(s.Causes, explore.Cause{Name: "a-b", Text: text, File: filepath.Base(file)})
	}
	if err := s.Write(dir); err != nil {
		t.Fatal(err)
	}
}

func TestScore(t *testing.T) {
	b := Benchmark{Dir: t.TempDir()}
	explored(t, b.Dir, "v1.0.0", "lost", "stalled", "crashed twice", "forked")
	repeats := map[string]int{"lost v1.0.0": 5, "stalled v1.0.0": 5, "stalled v1.0.1": 1, "crashed twice v1.0.0": 5,
		"forked v1.0.0": minReproductions - 1}
	try := func(t trial) (int, error) { return repeats[t.finding.Detail+" "+t.release], nil }
	var all []sampledBug
	var want []Outcome
	for i, c := range []struct {
		text, has, fixed string
		want             Outcome
	}{
		{"lost", "v1.0.0", "v1.0.1", Found},
		{"stalled", "v1.0.0", "v1.0.1", Ambiguous},
		{"crashed", "v1.0.0", "v1.0.1", Ambiguous},
		{"leaked", "v1.0.0", "v1.0.9", Missed},
		{"forked", "v1.0.0", "v1.0.2", Ambiguous},
		{"lost", "v0.9.0", "v1.0.1", NotExplored},
	} {
		all = append(all, sampledBug{Pull: i, Has: c.has, Fixed: c.fixed, part: openPart,
			Signatures: []bugs.Signature{{Name: "a-b", Text: []string{c.text}}}})
		want = append(want, c.want)
	}
	all = append(all, sampledBug{Pull: 9, What: "a secret", Has: "v1.0.0", part: heldOutPart,
		Signatures: []bugs.Signature{{Name: "a-b", Text: []string{"twice"}}}})
	score, err := b.score(all, try)
	var got []Outcome
	for _, bug := range score.Parts[0].Bugs {
		got = append(got, bug.Outcome)
	}
	if err != nil || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(score.Missing, []string{"v0.9.0"}) ||
		!strings.HasSuffix(score.String(), "open part: 1 of 6 found, 3 ambiguous, 1 missed, 1 not explored\n") {
		t.Errorf("%v are missing (%v):\n%s", score.Missing, err, score)
	}
	b.HeldOut = true
	if score, err = b.score(all, try); err != nil || !strings.Contains(score.String(), "a secret") {
		t.Errorf("with the held-out part (%v):\n%s", err, score)
	}
}

func TestBenchmarkMixesNoExplorations(t *testing.T) {
	b := Benchmark{Dir: t.TempDir(), Runs: 1}
	explored(t, b.Dir, "v1.0.0")
	if _, err := b.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("got %v", err)
	}
}
