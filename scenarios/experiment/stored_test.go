package experiment_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// TestStoredExperimentOpens reads what 'chaos init' of a release wrote. The file is never rewritten.
func TestStoredExperimentOpens(t *testing.T) {
	for release, rate := range map[string]string{"a09a63c": "10", "6e58a22c": "10", "f3fc52bb": "0", "cb3bef2b": "0",
		"531ec4e2": "0", "77cd8d2a": "0", "edd52e42": "0"} {
		t.Run(release, func(t *testing.T) { checkStored(t, "testdata/"+release+"/chaos.yaml", rate) })
	}
}

func checkStored(t *testing.T, file, rate string) {
	f, err := experiment.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprintf("%d of %s;", f.Cluster.Size, f.Cluster.Server)
	for _, l := range f.Load {
		got += fmt.Sprintf(" %s to %s;", l.Do, l.To)
	}
	for _, x := range f.Faults {
		got += fmt.Sprintf(" %s %s for %v;", x.Fault, x.Target, x.For)
	}
	got += fmt.Sprintf(" %d at %v; %s %v %v", f.Load[0].Clients, f.Load[0].Rate, f.Checks.LostMessages,
		f.Checks.LongestWriteGap, f.Checks.Recovery)
	want := "3 of v2.15.3; publish to CHAOS; key-value to chaos-kv; kill leader of CHAOS for 5s; " +
		"pause random for 10s; restart all for 1s; 6 at " + rate + "; 0 25s 1m0s"
	if got != want {
		t.Errorf("the experiment is\n%s, want\n%s", got, want)
	}
	enginetest.Check(t, f.Scenario())
}

// TestStoredScriptKeepsItsMeaning reads an experiment with a script. Each script.json is the plan that a release
// derived from that experiment, so today's plan must have the same requests, faults and expected answers.
func TestStoredScriptKeepsItsMeaning(t *testing.T) {
	t.Run("77cd8d2a", func(t *testing.T) { checkStoredScript(t, "testdata/77cd8d2a/script.json", encodeUntypedStep) })
	t.Run("edd52e42", func(t *testing.T) { checkStoredScript(t, "testdata/edd52e42/script.json", encodeStep) })
}

func checkStoredScript(t *testing.T, planFile string, encode func(*testing.T, script.Step) string) {
	f, err := experiment.Read("testdata/77cd8d2a/script.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(planFile)
	if err != nil {
		t.Fatal(err)
	}
	stored, err := plan.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if err := stored.Check(); err != nil {
		t.Error(err)
	}
	got, want := f.Plan().Script.Steps, stored.Script.Steps
	if len(got) != len(want) {
		t.Fatalf("the script has %d steps, want %d", len(got), len(want))
	}
	for i := range want {
		if is, was := encode(t, got[i]), encode(t, want[i]); is != was {
			t.Errorf("step %d is\n%s, want\n%s", i+1, is, was)
		}
	}
}

// encodeUntypedStep leaves out what release 0.7.0 did not store: the types of wanted values.
func encodeUntypedStep(t *testing.T, step script.Step) string {
	t.Helper()
	if step.Expect != nil {
		for i := range step.Expect.Fields {
			f := &step.Expect.Fields[i]
			for k, v := range f.Want {
				f.Want[k] = script.Value{Text: v.Text}
			}
			if len(f.Want) == 0 {
				f.Want = script.Values{{Text: script.None}}
			}
			if f.Default != nil {
				f.Default = &script.Value{Text: f.Default.Text}
			}
		}
	}
	return encodeStep(t, step)
}

func encodeStep(t *testing.T, step script.Step) string {
	t.Helper()
	text, err := json.Marshal(step)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Release a09a63c took these.
func TestReleasedInputIsTaken(t *testing.T) {
	const kill = "\nfaults: [{fault: kill}]"
	for _, content := range []string{
		"streams: [{name: A, subjects: [a]}, {name: A, subjects: [a]}]" + kill,
		"load: [{do: work-queue, to: A}, {do: work-queue, to: A, rate: 1}]" + kill,
		"checks: {recovery: 48h, longest_write_gap: 9999h}" + kill,
		"load: [{do: publish, to: A, clients: 1000, rate: 100000}, {do: ordered-consumer, to: A, clients: 300}]" + kill,
		"load: [{do: key-value, to: A, clients: 300, rate: 100000}, {do: watch, to: A, clients: 300}]" + kill,
		"load: [{do: work-queue, to: A, clients: 300}, {do: append, to: B, clients: 300}]" + kill,
		"load: [{do: publish, to: A, size: 16000000}]" + kill,
		"faults: [{fault: kill, repeat: 2000}]",
	} {
		if _, err := read(t, content); err != nil {
			t.Errorf("%s\ngives %v", content, err)
		}
	}
}

func TestFormerFaultsInExperiments(t *testing.T) {
	file := filepath.Join(t.TempDir(), "chaos.yaml")
	const content = "faults: [{fault: lossy}, {fault: lossy}]\nrandom: {for: 10s, faults: [split, kill]}\n"
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	x, err := experiment.Read(file)
	if err != nil {
		t.Fatal(err)
	}
	notes := []string{"the fault lossy is now called packet-loss", "the fault split is now called partition"}
	if x.Faults[1].Fault != "packet-loss" || x.Random.Faults[0] != "partition" || !slices.Equal(x.Notes(), notes) {
		t.Errorf("got %+v and %+v, with the notes %q", x.Faults, x.Random, x.Notes())
	}
}
