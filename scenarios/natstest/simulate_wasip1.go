package natstest

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// simulate runs body once: this test is the harness of a world.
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
	t.Cleanup(func() { tellHost(t) })
	job.Build.Path = simulated.Program(job.Build)
	set := engine.Settings{Backend: inside.Backend{Nodes: len(job.Nodes())}, Build: job.Build, Seed: job.Seed}
	body(t, start(t, o, config, set))
}

func tellHost(t *testing.T) {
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
