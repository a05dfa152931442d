package experiment_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

func TestStepsAreNamedByTheirLine(t *testing.T) {
	f, err := readScript(t, "publish: {subject: s, count: 50}", "kill: {target: n1, repeat: 2}",
		"stop: {target: n2, label: line-5}", "heal: line-5")
	if err != nil {
		t.Fatal(err)
	}
	stored := f.Plan().Script
	var labels []string
	for _, step := range stored.LabelledByLine().Steps {
		if step.Fault.Label != "" {
			labels = append(labels, step.Fault.Label)
		}
	}
	if want := []string{"line-5.2", "line-5.2", "line-5.3", "line-5.3", "line-5", "line-5"}; !slices.Equal(labels, want) {
		t.Errorf("the faults and heals have the labels %q, want %q", labels, want)
	}
	if label := stored.Faults()[0].Label; label != "step-53" {
		t.Errorf("the label in the plan has changed to %s", label)
	}
	if line := strings.Join(strings.Fields(stored.Lines()[52]), " "); line != "line 5 kill on n1" {
		t.Errorf("the first fault is listed as %q", line)
	}
	mistake := &script.StepError{Number: 53, Line: 5, Err: errors.New("wrong")}
	if got := mistake.Error(); got != "line 5 of the script: wrong" {
		t.Errorf("a mistake reads %q", got)
	}
}

func TestEntriesInOneLineStayApart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "chaos.json")
	const text = `{"streams": [{"name": "S"}], "script": [{"publish": {"subject": "S", "count": 3}}, {"info": "S"}]}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := experiment.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	var places []string
	for _, entry := range f.Plan().Script.Entries() {
		places = append(places, entry[0].Position(1))
	}
	if want := []string{"line 1", "line 1, entry 2", "line 1, entry 3"}; !slices.Equal(places, want) {
		t.Errorf("the entries are %q, want %q", places, want)
	}
}
