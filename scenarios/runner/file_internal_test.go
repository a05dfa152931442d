package runner

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// dryRun prints the plan of a file with this content.
func dryRun(t *testing.T, o Options, name, content string) (string, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	o.DryRun = true
	err := RunFile(t.Context(), &o, &out, name)
	return out.String(), err
}

func TestPrintedPlanGivesTheSameSteps(t *testing.T) {
	o := Options{Backend: "auto", JSON: true}
	first, err := dryRun(t, o, "a.yaml", "faults: [{fault: purge, target: CHAOS}]\nrandom: {for: 20s}")
	if err != nil {
		t.Fatal(err)
	}
	second, err := dryRun(t, o, "a.json", first)
	steps := func(s string) string { return s[strings.Index(s, `"seed"`):strings.Index(s, `"plan"`)] }
	if err != nil || steps(first) != steps(second) || strings.Count(steps(first), "inject") < 3 {
		t.Errorf("%v\n%s\n%s", err, first, second)
	}
}

func TestFileIsRefusedBeforeItRuns(t *testing.T) {
	const plan = `{"format": "unibus-plan/1", "name": "a", "workloads": [{"do": "publish"}], `
	for _, c := range []struct{ backend, name, content, want string }{
		{"process", "a.yaml", "\nfaults: [{fault: latency}]", "a.yaml:2: the backend process cannot run latency"},
		{"process", "a.yaml", "random: {for: 1s, faults: [latency]}", "simulation"},
		{"simulation", "a.yaml", "\napp: {run: a}", "a.yaml:2: the simulation cannot run your application"},
		{"auto", "a.json", plan + `"steps": [{"verb": "kil"}]}`, `a.json: steps[0]: "kil" is no fault`},
		{"auto", "a.json", plan + `"stepz": []}`, `a.json: read the plan: json: unknown field "stepz"`},
		{"auto", "a.json", plan, "a.json is not a single JSON value"},
	} {
		_, err := dryRun(t, Options{Backend: c.backend}, c.name, c.content)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.content, err, c.want)
		}
	}
}
