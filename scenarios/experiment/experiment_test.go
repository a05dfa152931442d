package experiment_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// TestExamples also covers the file that is equal to a built-in scenario.
func TestExamples(t *testing.T) {
	files, err := filepath.Glob("examples/*.yaml")
	if err != nil || len(files) != 4 {
		t.Fatalf("%d examples (%v)", len(files), err)
	}
	var all []engine.Scenario
	for _, path := range files {
		f, err := experiment.Read(path)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, f.Scenario())
	}
	enginetest.Check(t, all...)
	enginetest.CheckTraffic(t, all...)
}

func TestSamePlanAsBuiltIn(t *testing.T) {
	f, err := experiment.Read("examples/leader-hunt.yaml")
	if err != nil {
		t.Fatal(err)
	}
	builtIn, err := scenarios.Select(scenarios.All(), "leader-hunt", false)
	if err != nil {
		t.Fatal(err)
	}
	want := enginetest.DryRun(t, builtIn[0], cluster.NATSServer, 7, false)
	got := enginetest.DryRun(t, f.Scenario(), cluster.NATSServer, 7, false)
	// The scenario waits for evidence. A file has the times that its author wrote, and then a fixed rest.
	want.Steps = slices.DeleteFunc(want.Steps, func(s engine.Step) bool { return s.Spec.Verb == verb.WaitEvidence })
	rested := slices.Index(got.StepNames(), "mark faults-end")
	got.Steps = slices.Delete(got.Steps, rested-2, rested)
	alike := func(a, b engine.Step) bool { // a file has observers of its own, and names no account
		return a.Name == strings.ReplaceAll(b.Name, "BUS/", "") || a.Clients != nil && b.Clients != nil
	}
	if !slices.EqualFunc(got.Steps, want.Steps, alike) {
		t.Errorf("the file plans\n%s\nthe scenario\n%s", strings.Join(got.StepNames(), "\n"),
			strings.Join(want.StepNames(), "\n"))
	}
}

func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "chaos.yaml")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestMistakes also holds parser and schema together: the schema refuses what the parser refuses,
// unless only a second value or another file shows the mistake.
func TestMistakes(t *testing.T) {
	const kill = "faults:\n  - {fault: kill}\n"
	for name, c := range map[string]struct {
		content, want string
		beyondSchema  bool
	}{
		"good":        {kill, "", false},
		"only a name": {"name: a", "", true},
		"key": {"name: a\n" + kill + "clutser: {size: 3}\n",
			`4: the experiment has no key "clutser"; did you mean "cluster"?`, false},
		"inner key": {"faults:\n  - fault: kill\n    targt: all\n",
			`3: kill has no key "targt"; did you mean "target"?`, false},
		"fault": {"faults:\n  - fault: kil\n", `2: fault cannot be "kil"; did you mean "kill"?`, false},
		"target": {"faults:\n  - {fault: kill, target: leader ORDERS}\n",
			`2: target "leader ORDERS": `, true},
		"missing": {"faults:\n  - for: 3s\n", `2: faults needs the key "fault"`, false},
		"duration": {"faults:\n  - {fault: kill, for: 3}\n",
			`2: for cannot be "3": it is a duration such as 10s`, false},
		"size":           {kill + "cluster:\n  size: 10\n", `4: size cannot be "10"; use 1 to 9`, false},
		"no list":        {"faults: kill\n", "1: faults must be a list", false},
		"no value":       {kill + "name: {a: b}\n", "3: name must be a single value", false},
		"syntax":         {"faults:\n  - {fault: kill\n", ": did not find expected", true},
		"twice":          {kill + "name: a\nname: b\n", `4: "name" is there twice`, true},
		"no such stream": {kill + "streams:\n  - orders.json\n", "4: open ", true},
		"replicas": {kill + "cluster: {size: 1}\nstreams:\n  - {name: A, subjects: [a], replicas: 3}\n",
			"5: A has 3 replicas", true},
		"time and repeat": {"faults:\n  - {fault: kill, at: 3s, repeat: 2}\n", "2: a fault with 'at' cannot", true},
		"parameter":       {"faults:\n  - {fault: latency, delay: 20ms}\n", "", false},
		"parameter of another": {"faults:\n  - fault: kill\n    delay: 1s\n",
			`3: kill has no key "delay": it belongs to`, false},
		"missing parameter": {"faults:\n  - {fault: upgrade}\n",
			`2: upgrade needs the key "to"`, false},
		"bad parameter": {"faults:\n  - fault: purge\n    keep: some\n",
			`3: keep cannot be "some"`, false},
		"any settings": {"faults: [{fault: reload, set: {debug: true, jetstream: {max_mem: null}}}]",
			"", false},
		"option": {"load:\n  - {do: publish, to: A, tll: 1s}\n",
			`2: publish has no key "tll"; did you mean "ttl"?`, false},
		"setting": {"streams:\n  - {name: A, max_age: 1h, max_msgs: -1, mirror: {name: CHAOS}}\n",
			"", false},
		"bad setting": {"streams:\n  - name: A\n    max_ages: 1h\n",
			`3: streams has no key "max_ages"; did you mean`, false},
		"leafs":            {"cluster: {leafs: 2, gateways: [west], dns: true}", "", false},
		"bad leafs":        {"cluster: {leafs: some}", "1: leafs must be a list or a number", false},
		"no such node":     {"faults:\n  - {fault: kill, target: n1 n4}\n", "there is no node n4", true},
		"too few nodes":    {"faults:\n  - {fault: cut-links}\n", "2: cut-links needs 2 nodes", true},
		"second document":  {kill + "---\nchecks: {recovery: 1s}\n", "chaos.yaml:3: a second YAML document", true},
		"third document":   {kill + "---\n---\nname: a\n", "chaos.yaml:4: a second YAML document", true},
		"broken document":  {kill + "---\n{a: [\n", "chaos.yaml:", true},
		"empty documents":  {"---\n" + kill + "---\n# the end\n", "", false},
		"variable":         {kill + "app: {run: a, env: {A: [b]}}\n", "3: A must be a single value", false},
		"no wait":          {kill + "checks: {app_start: any, app_recovery: 2m}\n", "", false},
		"wait":             {kill + "checks: {app_start: no}\n", "use a duration such as 10s, or any", false},
		"no configuration": {kill + "cluster:\n  config: nats.conf\n", "4: ", true},
	} {
		t.Run(name, func(t *testing.T) {
			path := write(t, c.content)
			_, err := experiment.Read(path)
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v, want %q", err, c.want)
			}
			if !c.beyondSchema && conforms(t, path) != (c.want == "") {
				t.Error("schema and parser do not agree")
			}
		})
	}
}

func TestExamplesConform(t *testing.T) {
	const app = `sh -c "echo 'a: \\b'"`
	var b, withApp strings.Builder
	if err := errors.Join(experiment.Template(&b, experiment.Yours{}),
		experiment.Template(&withApp, experiment.Yours{App: app})); err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	release := regexp.MustCompile(`nats-server/v2 (v\S+)`).FindStringSubmatch(string(mod))
	if len(release) != 2 || !strings.Contains(b.String(), "server: "+release[1]+" ") {
		t.Errorf("the template does not name the release in go.mod, %v", release)
	}
	for _, path := range []string{"examples/leader-hunt.yaml", "examples/application.yaml", "examples/overlap.yaml",
		write(t, b.String()), write(t, withApp.String())} {
		if _, err := experiment.Read(path); err != nil || !conforms(t, path) {
			t.Errorf("%s: %v; conforms to the schema: %t", path, err, conforms(t, path))
		}
	}
	if x, err := experiment.Read(write(t, withApp.String())); err != nil || x.App == nil || x.App.Run != app {
		t.Errorf("the template has not the application %s: %v", app, err)
	}
}

// conforms checks a file against the schema.
func conforms(t *testing.T, path string) bool {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var doc any
	if err := yaml.Unmarshal(content, &doc); err != nil {
		t.Fatal(err)
	}
	b, err := experiment.Schema()
	if err != nil {
		t.Fatal(err)
	}
	var schema map[string]any
	if err := json.Unmarshal(b, &schema); err != nil {
		t.Fatal(err)
	}
	return valid(schema, doc)
}

// valid knows the parts of JSON schema that [experiment.Schema] uses.
func valid(s map[string]any, v any) bool {
	if all, ok := s["anyOf"].([]any); ok {
		return slices.ContainsFunc(all, func(one any) bool { return valid(one.(map[string]any), v) })
	}
	if words, ok := s["enum"].([]any); ok {
		return slices.ContainsFunc(
			words,
			func(w any) bool { return fmt.Sprintf("%T %v", w, w) == fmt.Sprintf("%T %v", plain(v), v) },
		)
	}
	if types, ok := s["type"].([]any); ok {
		return slices.ContainsFunc(types, func(one any) bool { return valid(map[string]any{"type": one}, v) })
	}
	if s["type"] == nil {
		return true
	}
	switch v := plain(v).(type) {
	case bool:
		return s["type"] == "boolean"
	case string:
		pattern, _ := s["pattern"].(string)
		return s["type"] == "string" && regexp.MustCompile(pattern).MatchString(v)
	case float64:
		return s["type"] == "number" || s["type"] == "integer" && v == float64(int(v))
	case []any:
		items, ok := s["items"].(map[string]any)
		return ok && !slices.ContainsFunc(v, func(item any) bool { return !valid(items, item) })
	case map[string]any:
		properties, _ := s["properties"].(map[string]any)
		for key, value := range v {
			p, ok := properties[key].(map[string]any)
			if !ok && s["additionalProperties"] == nil {
				continue // JSON schema allows further keys by default
			}
			if !ok {
				p, ok = s["additionalProperties"].(map[string]any)
			}
			if !ok || !valid(p, value) {
				return false
			}
		}
		need, _ := s["required"].([]any)
		return s["type"] == "object" && !slices.ContainsFunc(need, func(key any) bool { return v[key.(string)] == nil })
	}
	return false
}

// plain turns YAML's whole numbers into JSON's numbers.
func plain(v any) any {
	if n, ok := v.(int); ok {
		return float64(n)
	}
	return v
}
