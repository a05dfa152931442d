package experiment_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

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
