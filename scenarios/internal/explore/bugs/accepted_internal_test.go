package bugs

import (
	"os"
	"slices"
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestAcceptedFailuresAreTracedAndNarrow(t *testing.T) {
	source, err := os.ReadFile("../../../regress/testdata/findings.yaml")
	if err != nil {
		t.Fatal(err)
	}
	type finding struct{ Name, Cause string }
	var findings struct{ Open []finding }
	if err := yaml.Unmarshal(source, &findings); err != nil {
		t.Fatal(err)
	}
	for _, a := range accepted {
		traced := slices.Contains(findings.Open, finding{Name: a.finding, Cause: "traced"})
		if !traced || a.reason == "" || len(a.stream) < 2 {
			t.Errorf("%s needs a traced open finding in findings.yaml, a reason, and two conditions", a.finding)
		}
	}
}
