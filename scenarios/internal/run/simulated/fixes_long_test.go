//go:build long

package simulated_test

import (
	"flag"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

var allFixes = flag.Bool("all-fixes", false, "also play the mistaken examples, and those that need real time")

const tillFile = `cluster: {size: $size}
streams: [{name: ORDERS, subjects: [orders], duplicate_window: $window}, {name: BILLS, subjects: [bills]}]
app: {name: till, go: $go, dir: $dir, args: [$args], restart: $restart, instances: $instances}
load: [{do: publish, to: CHAOS, clients: 1, rate: 5}]
checks: {app_recovery: 15s, app_start: $start, app_failures: $failures}
aim: $aim
$drive
$effects
$faults
`

// tillSettings fill in tillFile. Those of "" are the default.
var tillSettings = map[string]map[string]string{
	"": {"size": "1", "window": "10m", "restart": "on-failure", "instances": "1", "start": "60s", "failures": "0",
		"aim": "true", "drive": "drive: {request: till, body: '${ID}', rate: 2}"},
	"+undriven":     {"drive": ""},
	"+published":    {"drive": "drive: {publish: orders, body: '${ID}', rate: 2}"},
	"+follows":      {"effects": "follows: [{each: orders, leads_to: bills, by: payload, as: order}]"},
	"+verify":       {"effects": "verify: cat rows"},
	"+never":        {"restart": "never"},
	"+always":       {"restart": "always"},
	"+instances":    {"instances": "5"},
	"+failures":     {"failures": "10"},
	"+short-start":  {"start": "1s"},
	"+short-window": {"window": "1s"},
	"+three-nodes":  {"size": "3", "faults": "faults: [{fault: kill, target: n1, for: 12s}]"},
	"+stop":         {"aim": "false", "faults": "faults: [{fault: stop-app, for: 1s}]"},
	"+only-kill":    {"aim": "false", "faults": "faults: [{fault: wait, for: 5s}, {fault: kill-app, for: 1s}]"},
	"+no-faults":    {"aim": "false"},
}

// TestEachFixTurnsItsExampleGreen plays each variant once, however many remedies have it.
func TestEachFixTurnsItsExampleGreen(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server and the example for the simulation")
	}
	variants := map[variant]bool{}
	for _, r := range remedies {
		if *allFixes || !r.mended.needsRealTime() {
			variants[r.mended] = true
		}
		if *allFixes && r.mistaken != unplayed {
			variants[r.mistaken] = true
		}
	}
	for _, v := range slices.Sorted(maps.Keys(variants)) {
		t.Run("till "+string(v), func(t *testing.T) {
			t.Parallel()
			proof := v.play(t)
			advice := adviceOf(proof)
			for _, r := range remedies {
				advised := r.pattern().MatchString(advice)
				if v == r.mistaken && !advised {
					t.Errorf("%s without the advice %q: %s\n%s", proof.Status, r.words, proof.Why, advice)
				}
				advisedAgain := advised && v != r.mistaken
				if v == r.mended && (proof.Status != reports.StatusPass || advisedAgain) {
					t.Fatalf("%s after the advice %q: %s\n%s", proof.Status, r.words, proof.Why, advice)
				}
			}
		})
	}
}

// needsRealTime knows that a simulated machine keeps its writes to itself, and runs no command.
func (v variant) needsRealTime() bool { return slices.Contains(strings.Fields(string(v)), "+verify") }

func (v variant) play(t *testing.T) reports.Proof {
	t.Helper()
	source, err := filepath.Abs("testdata/till")
	must(t, err)
	words, home, backend := strings.Fields(string(v)), t.TempDir(), inside.Name
	values := maps.Clone(tillSettings[""])
	values["go"], values["dir"] = strconv.Quote(source), strconv.Quote(source)
	if v.needsRealTime() {
		values["dir"], backend = ".", "process"
	}
	for _, word := range words {
		if maps.Copy(values, tillSettings[word]); tillSettings[word] == nil {
			values["args"] += word + ", "
		}
	}
	path := filepath.Join(home, "chaos.yaml")
	must(t, os.WriteFile(path, []byte(os.Expand(tillFile, func(key string) string { return values[key] })), 0o600))
	f, err := experiment.Read(path)
	must(t, err)
	proofs, err := runner.RunPlan(t.Context(), &runner.Options{Backend: backend, Seed: 1, Seeded: true, Procs: 1,
		Out: t.ArtifactDir()}, io.Discard, f.Plan())
	if len(proofs) != 1 {
		t.Fatal(err)
	}
	return proofs[0]
}

// adviceOf has a line for each failure and warning.
func adviceOf(p reports.Proof) string {
	var lines []string
	for _, d := range p.Failures() {
		lines = append(lines, d.Observed+" "+d.Fix)
	}
	for _, c := range p.Claims {
		if c.Result.Fix != "" {
			lines = append(lines, c.Result.Code+": "+c.Result.Fix)
		}
		for _, w := range c.Result.Warnings {
			lines = append(lines, w.Code+": "+w.Fix)
		}
	}
	return strings.Join(lines, "\n")
}
