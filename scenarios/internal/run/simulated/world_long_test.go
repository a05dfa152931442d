//go:build long

package simulated_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// supercluster has every kind of link, a spare node, and a node that returns with another address.
var supercluster = json.RawMessage(`{
	"format": "unibus-plan/1", "name": "supercluster", "kind": "nats-server",
	"topology": {"clusters": [
		{"name": "east", "nodes": [{"id": "n1"}, {"id": "n2"}, {"id": "n3"}]},
		{"name": "west", "nodes": [{"id": "n4"}, {"id": "n5"}, {"id": "n6", "spare": true}]},
		{"name": "edge", "nodes": [{"id": "leaf1"}], "leaf_of": "east"}
	]},
	"workloads": [{"do": "publish", "from": "leaf1"}],
	"steps": [
		{"verb": "add-node", "target": {"nodes": ["n6"]}},
		{"verb": "rollout", "target": {"nodes": ["n1"]}},
		{"verb": "cut-leafs", "target": {"nodes": ["leaf1"]}, "for": "1s"},
		{"verb": "converge"}
	]
}`)

func TestOneSeedIsOneRunOfAnyTopology(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server for the simulation")
	}
	opts := program.Options{GOOS: program.Simulated}
	b, err := program.Server(t.Context(), program.LatestServer, opts)
	must(t, err)
	r, err := simulated.NewRunner(t.Context(), opts)
	must(t, err)
	defer func() { must(t, r.Close(t.Context())) }()
	must(t, r.Add(t.Context(), b))
	p, err := plan.Parse(supercluster)
	must(t, err)
	must(t, p.Check())
	job := simulated.Job{
		Scenario: p.Name, Experiment: supercluster, Topology: p.Scenario().Layout(), RunID: "test", Seed: 1,
		Build: b, Density: simulated.Density, PlainText: true,
	}

	first, second := play(t, r, job), play(t, r, job)
	defer first.Close()
	defer second.Close()
	if first.Hash() != second.Hash() {
		t.Errorf("two runs of one seed have the hashes %s and %s", first.Hash(), second.Hash())
	}
	proof, err := simulated.Judge(simulated.HarnessOf(first), job, t.TempDir(), time.Now())
	must(t, err)
	if proof.Status != reports.StatusPass {
		t.Errorf("%s: %s", proof.Status, proof.Why)
	}
	moved := machineOf(first, "n1").IP()
	for id, want := range map[cluster.NodeID]string{"n1": "Entering lame duck mode", "n2": moved + ":", "n6": "is ready"} {
		log, err := machineOf(first, id).Root.Read(inside.LogFile)
		must(t, err)
		if !strings.Contains(string(log), want) {
			t.Errorf("the log of %s lacks %q", id, want)
		}
	}
	if moved == "10.0.0.1" {
		t.Error("n1 has kept its address")
	}
}

// play returns a world in which the job has ended.
func play(t *testing.T, r *simulated.Runner, job simulated.Job) *simulation.World {
	t.Helper()
	w, harness, err := r.World(job)
	must(t, err)
	output := &simulated.Output{}
	harness.OnLine = output.Line
	must(t, harness.Start())
	w.RunUntil(time.Hour, func() bool { return !harness.Running() })
	must(t, output.Check(harness, time.Hour))
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func machineOf(w *simulation.World, id cluster.NodeID) *simulation.Machine {
	nodes := simulated.NodesOf(w)
	return nodes[slices.IndexFunc(nodes, func(m *simulation.Machine) bool { return m.Name == string(id) })]
}
