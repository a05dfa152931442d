package natstest

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// simulate is the half of [Simulate] that runs inside a simulated world. It starts the cluster that the host's job
// describes, and calls body once. See simulate_host.go for the other half.
func simulate(t *testing.T, o Options, body func(*testing.T, *Cluster)) {
	t.Helper()
	var config *cluster.ServerConfig
	job, err := simulated.ReadJob()
	if err == nil {
		err = json.Unmarshal(job.Experiment, &config)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { writeResultFile(t) })
	job.Build.Path = simulated.Program(job.Build)
	set := engine.Settings{Backend: inside.Backend{Nodes: len(job.Nodes())}, Build: job.Build, Seed: job.Seed}
	body(t, start(t, o, config, set))
}

// writeResultFile tells the host that the test passed or was skipped. A failed test writes no file.
func writeResultFile(t *testing.T) {
	file := passedFile
	switch {
	case t.Failed():
		return
	case t.Skipped():
		file = skippedFile
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Error(err)
	}
}
