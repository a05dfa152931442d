package explore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
)

func TestBucketsAndStatedRatesAreUsed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	const content = "buckets: [{name: b}]\nload: [{do: key-value, to: b, rate: 100000}]"
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	x, err := experiment.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	if notes := notesOn(*x); len(notes) > 0 {
		t.Errorf("the notes are %q", notes)
	}
	if err := (Target{Experiment: path}).Check(); err == nil || !strings.Contains(err.Error(), "lower 'rate'") {
		t.Errorf("the rate gives %v", err)
	}
}

func TestClusterOfAComposeProjectIsExplored(t *testing.T) {
	target := Target{Experiment: filepath.Join(t.TempDir(), "chaos.yaml")}
	if err := os.WriteFile(target.Experiment, []byte("compose: ."), 0o600); err != nil {
		t.Fatal(err)
	}
	x := must(experiment.Read(target.Experiment))(t)
	if err := target.Check(); err != nil || target.planOf(x).App != nil || !target.planOf(x).LacksApp {
		t.Errorf("want a plan without the application: %v", err)
	}
	if notes := strings.Join(notesOn(*x), "\n"); !strings.Contains(notes, "'compose' is not used") {
		t.Errorf("the notes are %q", notes)
	}
}
