package runner

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/sut/cluster/program"
)

func withRegressions(t *testing.T, o Options, files map[string]string) (*session, error) {
	t.Helper()
	if files != nil {
		o.Regressions = t.TempDir()
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(o.Regressions, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	o.Procs = 1
	s := newSession(&o, io.Discard)
	s.cfg.Backend = o.Backend
	if err := s.readUserRegressions(t.Context()); err != nil {
		return nil, err
	}
	return s, s.check()
}

func TestTheGateAsksForGoTestsWhereThereIsSource(t *testing.T) {
	built, err := program.Resolve(t.Context(), "membershipd", program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	other := filepath.Join(t.TempDir(), "membershipd")
	content, err := os.ReadFile(built.Path)
	if err := errors.Join(err, os.WriteFile(other, append(content, 0), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		sut, backend, source, scenarios string
		asked, planned                  bool
	}{
		{"membershipd", "docker", "../..", "", true, true},
		{"membershipd", "docker", "../..", "founding", true, false},
		{built.Path, "docker", t.TempDir(), "", true, true}, // a tree that does not compile
		{"../..", "process", "", "", true, true},
		{"membershipd", "docker", "", "", false, false},
		{"membershipd", "simulation", "../..", "", false, false},
		{"membershipd@last-release", "docker", "../..", "", true, false},
		{built.Path, "docker", "../..", "", true, true},
		{other, "docker", "../..", "", true, false},
		{other, "docker", "", "", false, false},
		{"nats-server@v2.15.3", "docker", "../..", "", false, false},
	} {
		s, err := withRegressions(t, Options{SUT: c.sut, Backend: c.backend, Scenarios: c.scenarios}, nil)
		if err != nil {
			t.Fatal(err)
		}
		s.cfg.Source = c.source
		asked, err := s.planForGate(t.Context())
		if err != nil || slices.Contains(asked.Regressions, regressions.Tests) != c.asked ||
			slices.Contains(s.planned, regressions.Tests) != c.planned || len(s.list) != len(s.planned) {
			t.Errorf("%+v: the gate asks for %v, and the run has %v (%v)", c, asked, s.planned, err)
		}
		leftOut := s.kind == built.Kind && c.scenarios == "" && !c.planned
		if (asked.LeftOut[regressions.Tests] != "") != leftOut || !slices.Equal(asked.Scenarios, s.planned) {
			t.Errorf("%+v: the proofs have %v, and leave out %v", c, asked.Scenarios, asked.LeftOut)
		}
	}
}

func TestTheGateAsksForAllThatADefaultRunHas(t *testing.T) {
	for _, sut := range []string{"../..", "nats-server@v2.15.3"} {
		whole, err1 := withRegressions(t, Options{SUT: sut, Backend: "docker"}, nil)
		part, err2 := withRegressions(t, Options{SUT: sut, Backend: "docker", Scenarios: "node-kill"}, nil)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		p, err := part.planForGate(t.Context())
		asked := slices.Sorted(slices.Values(slices.Concat(p.Defaults, p.Regressions)))
		if err != nil || !slices.Equal(asked, whole.planned) {
			t.Errorf("%s: the gate asks for %v, and a default run has %v (%v)", sut, asked, whole.planned, err)
		}
	}
}

func TestAUsersRegressions(t *testing.T) {
	content, err := os.ReadFile("../regress/testdata/scripts/limit-change.json")
	if err != nil {
		t.Fatal(err)
	}
	finding, o := string(content), Options{SUT: "membershipd", Backend: "simulation", Scenarios: "node-kill"}
	s, err := withRegressions(t, o, map[string]string{"a.json": finding, "B.JSON": finding, "a.md": "", "._a.json": ""})
	if err != nil {
		t.Fatal(err)
	}
	asked, err := s.planForGate(t.Context())
	if !slices.Equal(s.planned, []string{"node-kill", "own-B", "own-a"}) || !slices.Contains(asked.Regressions, "own-a") {
		t.Errorf("the run has %v, and the gate asks for %v (%v)", s.planned, asked, err)
	}
	own := s.userRegressions["own-a"].Scenario
	want, err := scenarios.Expected(reports.Evidence{Scenario: own.Name, Family: own.Family}, nil)
	if want.Family != regressions.UserFamily || own.Only != s.kind {
		t.Errorf("it runs on %s, and the gate expects %+v (%v)", own.Only, want, err)
	}
	for words, want := range map[string][]string{regressions.UserFamily: {"own-a", "own-b"}, "own-b": {"own-b"}} {
		named := o
		named.Scenarios = words
		s, err := withRegressions(t, named, map[string]string{"a.json": finding, "b.json": finding})
		if err != nil {
			t.Fatal(err)
		}
		asked, err := s.planForGate(t.Context())
		if !slices.Equal(s.planned, want) || !slices.Contains(asked.Regressions, "own-a") {
			t.Errorf("%s selects %v, and the gate asks for %v (%v)", words, s.planned, asked, err)
		}
	}
	for says, files := range map[string]map[string]string{
		"has 0 JSON or YAML files": {"notes.md": ""},
		"torn.json":                {"a.json": finding, "torn.json": finding[:100]},
		"another file has":         {"a.json": finding, "a.yaml": finding},
	} {
		if _, err := withRegressions(t, o, files); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}
}

func TestABlankRegressionIsRefused(t *testing.T) {
	o := Options{SUT: "membershipd", Backend: "simulation"}
	for _, name := range []string{"lost.json", "lost.JSON", "lost.yaml"} {
		for _, text := range []string{"", " \n", "\ufeff", "# to do\n", "---\n", "{}", "null", "[]", `{"name": "a"}`,
			`{"faults": []}`, "faults:\n", "cluster:\n", `{"format": "unibus-finding/4"}`, `{"format": "unibus-plan/1"}`} {
			_, err := withRegressions(t, o, map[string]string{name: text})
			if err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s with %q: %v", name, text, err)
			}
		}
	}
	for _, text := range []string{"faults: [{fault: kill}]", "random: {for: 30s}", "load: [{do: publish, to: A}]",
		"streams: [{name: A, subjects: [a]}]", "cluster: {size: 5}"} {
		if _, err := withRegressions(t, o, map[string]string{"a.yaml": text}); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}
