//go:build long

package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/sut/cluster/program"
)

var allCauses = flag.Bool("all-causes", false, "play every bug of the examples, and not only the first one")

// exampleBug is a value of SHOP_BUG, the step that triggers it, and what the summary must begin with.
type exampleBug struct{ name, trigger, code, fault string }

const (
	harmlessStep = "{fault: pause, target: n1, for: 200ms}"
	longCut      = "{fault: cut-app, for: 12s}"
)

var shopBugs = []exampleBug{
	{"never-reconnected", longCut, "never-reconnected", "cut-app[shop]"},
	{"retry-without-id", "{fault: drop-publish-ack}", "retry-without-id", "drop-publish-ack[shop]"},
	{"retry-after-window", "{fault: drop-publish-ack}", "retry-after-window", "drop-publish-ack[shop]"},
	{"publish-lost", "{fault: drop-publish}", "publish-lost", "drop-publish[shop]"},
	{"acked-without-work", "{fault: kill-after-ack}", "acked-without-work", "kill-after-ack[shop]"},
	{"repeated-effect", "{fault: deliver-twice}", "repeated-effect", "deliver-twice[shop]"},
	{"one-server", "{fault: kill, target: n1, for: 12s}", "one-server", "kill[n1]"},
	{"stays-silent", longCut, "stays-silent", "cut-app[shop]"},
	// These only need time.
	{"ack-wait-exceeded", "{fault: wait, for: 10s}", "ack-wait-exceeded", "none"},
	{"slow-consumer", "{fault: wait, for: 10s}", "slow-consumer", "none"},
}

var composeBugs = []exampleBug{
	{"row-twice", "{fault: deliver-twice, target: worker}", "effect-repeated", "deliver-twice[worker]"},
	{"ack-first", "{fault: kill-after-ack, target: worker}", "effect-missing", "kill-after-ack[worker]"},
	{"ack-anyway", "{fault: kill, target: db}", "effect-missing", "kill-app[db]"},
	{"hide-errors", "{fault: drop-publish, target: api}", "publish-lost", "drop-publish[api]"},
}

func TestSameCause(t *testing.T) {
	t.Parallel()
	t.Run("shop", sameCauseInTheShop)
	if *allCauses {
		t.Run("compose", sameCauseInTheComposeProject)
	}
}

func sameCauseInTheShop(t *testing.T) {
	t.Parallel()
	program.NeedSimulation(t)
	shop, _ := filepath.Abs("../../scenarios/experiment/examples/shop")
	experiment := fmt.Sprintf(`app: {name: shop, go: %q, env: {SHOP_BUG: "${SHOP_BUG}"}}
follows: [{each: orders.new, leads_to: invoices.new, by: order}]
load: [{do: publish, to: CHAOS, clients: 1, rate: 10}]
checks: {app_recovery: 10s}`, shop)
	bugs := shopBugs
	if !*allCauses {
		bugs = bugs[:1]
	}
	wantSameCauses(t, t.TempDir(), "simulation", experiment, bugs)
}

func sameCauseInTheComposeProject(t *testing.T) {
	if docker.Available(t.Context()) != nil {
		t.Skip("needs Docker and Compose")
	}
	t.Parallel()
	dir := t.TempDir()
	example, _ := filepath.Abs("../../scenarios/experiment/examples/compose")
	const build = `cp "$0/Dockerfile" "$0/compose.yaml" .; "$0/build.sh" "$PWD"`
	if r := executeWithin(t, runBound, dir, "sh", nil, "-ec", build, example); r.code != 0 {
		t.Fatalf("build the example: %s%s", r.out, r.err)
	}
	wantSameCauses(t, dir, "process", `cluster: {size: 1}
compose: compose.yaml
drive: {http: POST http://api:8080/orders, body: '{"id": "${ID}"}'}
verify: {in: db, run: psql -U postgres -Atc 'select id from orders'}
load: [{do: publish, to: CHAOS, clients: 1, rate: 10}]
checks: {app_recovery: 10s}`, composeBugs)
}

// wantSameCauses plays the trigger of each bug first, in the middle and last among harmless faults.
func wantSameCauses(t *testing.T, dir, backend, experiment string, bugs []exampleBug) {
	t.Helper()
	for _, bug := range bugs {
		for i, position := range []string{"first", "middle", "last"} {
			t.Run(bug.name+"/"+position, func(t *testing.T) {
				steps := slices.Insert([]string{harmlessStep, harmlessStep}, i, bug.trigger)
				file := fmt.Sprintf("%s\naim: false\nfaults: [%s]\n", experiment, strings.Join(steps, ", "))
				if err := os.WriteFile(filepath.Join(dir, "chaos.yaml"), []byte(file), 0o600); err != nil {
					t.Fatal(err)
				}
				d := firstFailure(t, executeWithin(t, runBound, dir, binary(t), append(os.Environ(), "SHOP_BUG="+bug.name),
					"run", "chaos.yaml", "--backend", backend, "--seed", "1", "--json", "--out", t.ArtifactDir()))
				t.Logf("%s, which led to %v; fault: %s", d.Code, d.Consequences, d.Fault)
				if d.Code != bug.code || !strings.Contains(d.Fault, bug.fault) || strings.Contains(d.Fault, "pause") {
					t.Errorf("want %s with the fault %s, got:\n%s", bug.code, bug.fault, render.DiagnosisText(d))
				}
			})
		}
	}
}

func firstFailure(t *testing.T, r said) reports.Diagnosis {
	t.Helper()
	var summary struct {
		Proofs []struct{ Failures []reports.Diagnosis }
	}
	lines := strings.Split(strings.TrimSpace(r.out), "\n") // the progress comes first
	err := json.Unmarshal([]byte(lines[len(lines)-1]), &summary)
	if err != nil || len(summary.Proofs) != 1 || len(summary.Proofs[0].Failures) == 0 {
		t.Fatalf("exit %d, and no failure (%v):\n%s%s", r.code, err, r.out, r.err)
	}
	return summary.Proofs[0].Failures[0]
}
