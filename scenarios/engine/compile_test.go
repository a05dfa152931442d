package engine_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

func specs(t *testing.T, list string) (specs []engine.StepSpec) {
	t.Helper()
	if err := json.Unmarshal([]byte("["+list+"]"), &specs); err != nil {
		t.Fatal(err)
	}
	return specs
}

func compile(t *testing.T, list string) []engine.Step {
	t.Helper()
	steps, err := engine.Compile(specs(t, list))
	if err != nil {
		t.Fatal(err)
	}
	return steps
}

// played runs steps, and returns those that the history has.
func played(t *testing.T, steps ...engine.Step) (names []string, chosen map[string][]cluster.NodeID) {
	t.Helper()
	read := engine.Do("read", func(_ context.Context, r *engine.Run) error {
		chosen = r.Chosen
		r.Rec.Last(func(h *history.History) {
			for _, e := range h.Events {
				if s, _ := engine.RecordedStep(e); s.Verb != "" {
					names = append(names, s.String())
				}
			}
		})
		return nil
	})
	got := execute(t, &enginetest.Backend{T: t}, append(steps, read, polled())...)
	if got.Status != reports.StatusPass {
		t.Fatalf("the status is %s: %s", got.Status, got.Why)
	}
	return names[2:], chosen // after the first mark and the start
}

func TestCompileRefuses(t *testing.T) {
	const kill = `{"verb":"kill","label":"a"},`
	for list, want := range map[string]string{
		`{"verb":"kil"}`:                                                  `step 1: "kil" is no fault`,
		`{"verb":"kill","for":"-1s"}`:                                     "negative",
		`{"verb":"kill","args":{"hard":true}}`:                            "hard",
		`{"verb":"kill","label":"../a"}`:                                  "cannot label",
		`{"verb":"kill","of":"a"}`:                                        `no earlier step with the label "a"`,
		`{"verb":"converge","at":"1s"}`:                                   "cannot have a time",
		`{"verb":"converge","for":"1s"}`:                                  "has no duration",
		`{"verb":"mark","label":"a","for":"1s"}`:                          "has no duration",
		`{"verb":"kill-all","target":{"cluster":"west"}}`:                 "cannot have the target west",
		`{"verb":"start","target":{"role":"all","cluster":"west"}}`:       "cannot have the target all in west",
		`{"verb":"wait","args":{"count":1}}`:                              "has no parameters",
		kill + `{"verb":"start","of":"a"}`:                                "cannot target the nodes of a",
		`{"verb":"wait-ops"}`:                                             "needs a count",
		`{"verb":"heal"}`:                                                 "is active",
		kill + `{"verb":"stop","label":"a"}`:                              "step 2: two steps have the label a",
		kill + `{"verb":"stop","of":"a","target":{"role":"all"}}`:         "choose one",
		kill + `{"verb":"heal","of":"a"},{"verb":"heal","of":"a"}`:        "step 3: no fault",
		`{"verb":"kill","label":"a","for":"1s"},{"verb":"heal","of":"a"}`: "heals by itself",
	} {
		var mistake *engine.StepError
		if _, err := engine.Compile(specs(t, list)); !errors.As(err, &mistake) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", list, err, want)
		}
	}
}

// TestStepsAreData compiles the data that steps carry, and gets the same steps.
func TestStepsAreData(t *testing.T) {
	steps := compile(t, `{"verb":"start"},{"verb":"converge","label":"first start"},{"verb":"mark","label":"a"},
		{"verb":"choose","label":"a","target":{"role":"leader","stream":"ORDERS"}},{"verb":"kill","of":"a","for":"2s"},
		{"verb":"wait-ops","args":{"count":5}},{"verb":"kill-all"},{"verb":"start","target":{"nodes":["n2","n1"]},"for":"1s"},
		{"verb":"settle","for":"1m"},{"verb":"pause-clients"},{"verb":"resume-clients"},{"verb":"wait-healthy"}`)
	var data []engine.StepSpec
	for _, s := range steps {
		data = append(data, s.Spec)
	}
	again, err := engine.Compile(data)
	if err != nil || !slices.EqualFunc(steps, again, func(a, b engine.Step) bool { return a.Name == b.Name }) {
		t.Errorf("%v gives %v (%v)", data, again, err)
	}
}

func TestPlayedSteps(t *testing.T) {
	for name, c := range map[string]struct{ list, want string }{
		"a fault is held and healed": {`{"verb":"kill","label":"a","target":{"nodes":["n2"]},"for":"1ms"}`,
			"kill on n2; wait for 1ms; heal on the nodes of a"},
		"a later step heals": {`{"verb":"kill","label":"a"},{"verb":"wait","for":"1ms"},{"verb":"heal","of":"a"}`,
			"kill; wait for 1ms; heal on the nodes of a"},
		"each": {`{"verb":"stop","label":"a","target":{"role":"each"}}`,
			"stop on each; stop on n1; heal on the nodes of a-n1; converge; stop on n2; heal on the nodes of a-n2; " +
				"converge; stop on n3; heal on the nodes of a-n3"},
		"a fault begins after one that ends at its time": {
			`{"verb":"stop","label":"b","target":{"nodes":["n1"]},"at":"1ms"},
			{"verb":"kill","label":"a","target":{"nodes":["n1"]},"at":"0s","for":"1ms"}`,
			"kill on n1 at 0s; wait at 0s for 1ms; heal on the nodes of a at 1ms; stop on n1 at 1ms; " +
				"heal on the nodes of b at 1ms"},
		"a time line waits for the step that it heals": {
			`{"verb":"kill","label":"a","at":"20ms"},{"verb":"heal","of":"a","at":"0s"},{"verb":"mark","label":"m"}`,
			"kill at 20ms; heal on the nodes of a at 0s; mark"},
	} {
		t.Run(name, func(t *testing.T) {
			if got, _ := played(t, compile(t, c.list)...); strings.Join(got, "; ") != c.want {
				t.Errorf("the history has %q", got)
			}
		})
	}
}

func TestStepAimsAtTheNodesOfAnother(t *testing.T) {
	_, chosen := played(t, compile(t, `{"verb":"kill","label":"a","target":{"role":"majority"}},
		{"verb":"stop","label":"b","of":"a"}`)...)
	if len(chosen["a"]) != 2 || !slices.Equal(chosen["a"], chosen["b"]) {
		t.Errorf("the steps hit %v", chosen)
	}
}

func TestSlowStepDelaysNoOther(t *testing.T) {
	steps, second := compile(t, `{"verb":"wait","at":"0s"},{"verb":"wait","at":"1ms"}`), make(chan struct{})
	steps[0].Do = func(context.Context, *engine.Run) error {
		select {
		case <-second:
			return nil
		case <-time.After(time.Minute):
			return errors.New("the second step has not begun")
		}
	}
	steps[1].Do = func(context.Context, *engine.Run) error { close(second); return nil }
	played(t, steps...)
}

func TestFailureEndsTheTimeLine(t *testing.T) {
	steps := compile(t, `{"verb":"wait","at":"0s"},{"verb":"kill","at":"1h"}`)
	steps[0].Do = burn().Do
	execute(t, &enginetest.Backend{T: t}, steps...).WantInconclusive(t, onFire)
}

func TestHistoryHasNoSecrets(t *testing.T) {
	steps := compile(t, `{"verb":"reload","args":{"set":{"authorization":{"token":"s3cret"}}}},
		{"verb":"latency","args":{"delay":"7ms"}}`)
	for i := range steps {
		steps[i].Do = func(context.Context, *engine.Run) error { return nil }
	}
	var args string
	played(t, append(steps, engine.Do("read the parameters", func(_ context.Context, r *engine.Run) error {
		r.Rec.Last(func(h *history.History) {
			for _, e := range h.Events {
				s, _ := engine.RecordedStep(e)
				args += string(s.Args)
			}
		})
		return nil
	}))...)
	if args != `{}{"delay":"7ms"}` {
		t.Errorf("the history has the parameters %s", args)
	}
}

func TestClusterGetsWhatTheScenarioNames(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	s := enginetest.Scenario(engine.StartAll())
	s.Topology, s.Cluster.Builds = cluster.Single(5, 1), []string{"v2.14.3"}
	s.Cluster.Accounts = []string{"SHOP", cluster.DefaultAccount, workload.SystemAccount}
	b := &enginetest.Backend{T: t}
	enginetest.Execute(t.Context(), t, s, b, func(set *engine.Settings) {
		set.Builds = map[string]cluster.Build{"v2.14.3": {}, "v2.10.0": {}}
	})
	spec := b.Clusters[0].Spec()
	if _, ok := spec.Builds["v2.14.3"]; !ok || len(spec.Builds) != 1 || len(spec.Layout().Members()) != 5 {
		t.Errorf("the cluster has the builds %v and the topology %v", spec.Builds, spec.Layout())
	}
	if spec.SystemKey == "" || spec.AccountKeys["SHOP"] == "" || len(spec.AccountKeys) != 1 {
		t.Errorf("the cluster has the system key %q and the keys %v", spec.SystemKey, spec.AccountKeys)
	}
}

func TestStatedCountIsNotThinned(t *testing.T) {
	for _, target := range []string{"", "A"} {
		synctest.Test(t, func(t *testing.T) {
			rec, err := history.NewRecorder(io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			step := compile(t, `{"verb":"wait-ops","target":{"stream":"`+target+`"},"args":{"count":50}}`)[0]
			err = step.Do(t.Context(), &engine.Run{Rec: rec, Settings: engine.Settings{Density: 0.1}})
			if err == nil || !strings.Contains(err.Error(), "no 50 successful") {
				t.Errorf("the wait ends with %v", err)
			}
		})
	}
}
