//go:build long

package simulated_test

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/groups"
	"github.com/unibus/unibus/scenarios/internal/catalogue/restart"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

var (
	crashEvery = flag.Int("crash-every", 0, "crash at every `n`th write; 0 for a few")
	crashNode  = flag.String("crash-node", "n2", "the `node` that crashes")
	crashSeed  = flag.Uint64("crash-seed", 1, "the `seed` of the runs with a crash")
)

// TestCrashAtEveryWrite counts a node's changes to its disk, and repeats the run with a crash at each.
// With -artifacts it keeps the bundles of runs that fail.
func TestCrashAtEveryWrite(t *testing.T) {
	cs := newCrashes(t)
	for phase, recovery := range map[string]bool{"stories": false, "recovery": true} {
		t.Run(phase, func(t *testing.T) {
			t.Parallel()
			cs.sweep(t, restart.Crash{Node: cluster.NodeID(*crashNode), Recovery: recovery})
		})
	}
}

// TestPowerFailsAtEveryWriteOfAGroup runs power-failure-groups with a round for each write.
func TestPowerFailsAtEveryWriteOfAGroup(t *testing.T) {
	cs := newCrashes(t)
	for _, sweep := range groups.Sweeps(cmp.Or(*crashEvery, 25)) {
		t.Run(sweep.Kind, func(t *testing.T) {
			t.Parallel()
			experiment, err := json.Marshal(map[string]groups.Sweep{"sweep": sweep})
			must(t, err)
			t.Logf("the power failed up to write %d", cs.prove(t, sweep.Scenario(), experiment, groups.WriteFigure))
		})
	}
}

func newCrashes(t *testing.T) crashes {
	t.Helper()
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds both servers for the simulation")
	}
	opts := program.Options{GOOS: program.Simulated}
	b, err := program.Resolve(t.Context(), string(cluster.Membershipd), opts)
	must(t, err)
	r, err := simulated.NewRunner(t.Context(), opts)
	must(t, err)
	t.Cleanup(func() { must(t, r.Close(context.WithoutCancel(t.Context()))) })
	must(t, r.Add(t.Context(), b))
	return crashes{r, b}
}

type crashes struct {
	runner *simulated.Runner
	build  cluster.Build
}

func (cs crashes) sweep(t *testing.T, c restart.Crash) {
	writes := cs.run(t, c)
	if writes == 0 {
		t.Fatal("no write was counted")
	}
	t.Logf("%s makes %d writes", c.Node, writes)
	every := *crashEvery
	if every <= 0 {
		every = writes/2 + 1
	}
	for c.Write = every; c.Write <= writes; c.Write += every {
		for _, c.Power = range []bool{false, true} {
			point := c
			t.Run(fmt.Sprintf("write=%d,power=%t", c.Write, c.Power), func(t *testing.T) {
				t.Parallel()
				cs.run(t, point)
			})
		}
	}
}

// run returns the number of writes if the run has counted them.
func (cs crashes) run(t *testing.T, c restart.Crash) (writes int) {
	t.Helper()
	s, err := c.Scenario()
	must(t, err)
	experiment, err := json.Marshal(map[string]restart.Crash{"crash": c})
	must(t, err)
	return cs.prove(t, s, experiment, restart.WriteCountFigure)
}

// prove runs a scenario that must pass, and returns the last count of writes that has this name.
func (cs crashes) prove(t *testing.T, s engine.Scenario, experiment json.RawMessage, figure string) (writes int) {
	t.Helper()
	job := simulated.Job{Scenario: s.Name, RunID: "test", Seed: *crashSeed, Build: cs.build,
		Density: simulated.Density, PlainText: true, Experiment: experiment}
	proof, err := cs.runner.Run(t.Context(), s, job, t.ArtifactDir(), nil)
	must(t, err)
	dir := filepath.Join(t.ArtifactDir(), s.Name)
	h, err := bundle.ReadHistory(dir)
	must(t, err)
	for _, e := range h.Events {
		if n, ok := e.Data[figure].(float64); ok {
			writes = int(n)
		}
	}
	if proof.Status == reports.StatusPass {
		must(t, os.RemoveAll(dir))
		return writes
	}
	t.Errorf("%s: %s", proof.Status, proof.Why)
	for _, claim := range proof.Claims {
		if seen := claim.Result.Witnesses; !claim.Satisfied && len(seen) > 0 {
			t.Log(seen[0].Text)
		}
	}
	return writes
}
