// Package simulated runs scenarios in the simulation. The harness is the same as for containers,
// but it runs on a simulated machine itself, beside the cluster and in the same virtual time.
//
//	this process:  Runner ── world ──┬── one machine for each node, spare ones too
//	                  │              ├── one for package harness (engine, clients, probes)
//	                  │              └── one for each instance of a user's application
//	                  └── seals and judges the bundle that the harness has recorded
package simulated

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
)

// Density is the share of the usual operations that a simulated run does. Operations cost computing
// time here, and waiting costs almost none.
const Density = 0.1

// Files on the machine of the harness.
const (
	JobFile      = "/job.json"
	EvidenceFile = "/evidence.json"
	OutDir       = "/out"
)

// Waiting is what the harness prints when a cluster is prepared: see Job.Prepare.
const Waiting = "waiting for a scenario"

// A Job tells the harness which scenario to run, and how. Builds have no path: a world knows them
// as [Program].
type Job struct {
	// Prepare makes the harness prepare a cluster. It then waits until the file has a job without
	// Prepare.
	Prepare    *engine.Preparation `json:"prepare,omitempty"`
	Scenario   string              `json:"scenario"`
	Experiment json.RawMessage     `json:"experiment,omitempty"` // a plan or an experiment.File, in place of a name
	Files      map[string][]byte   `json:"files,omitempty"`      // that the experiment needs
	Explore    *Exploration        `json:"explore,omitempty"`
	RunID      string              `json:"run_id"`
	Seed       uint64              `json:"seed"`
	Full       bool                `json:"full"`
	Random     engine.RandomFaults `json:"random"`
	Sync       string              `json:"sync"`
	PlainText  bool                `json:"plain_text"`
	FullHealth bool                `json:"full_health,omitempty"`
	Density    float64             `json:"density"`     // see engine.Settings; usually the constant Density
	Build      cluster.Build       `json:"build"`       // under test
	NATSServer cluster.Build       `json:"nats_server"` // for negative controls
	Previous   []cluster.Build     `json:"previous"`    // what upgrades start from
	NoPrevious string              `json:"no_previous"` // why one is missing
	Harness    reports.Build       `json:"-"`           // a run must not depend on how this program was built
	Plan       reports.Plan        `json:"plan"`
	Env        reports.Environment `json:"environment"`

	// Builds are those that nodes and steps name, see engine.Settings.
	Builds map[string]cluster.Build `json:"builds,omitempty"`
	// Topology says which machines the world needs; without clusters, those of three nodes.
	// [Runner.Run] takes it from the scenario.
	Topology cluster.Topology `json:"topology,omitzero"`
	// Apps are the machines of the experiment's applications. They come last.
	Apps []app.Machine `json:"-"`
	// Repeats is for [reports.Evidence].
	Repeats string `json:"-"`

	FileSystem cluster.FileSystem `json:"file_system,omitempty"`
}

// ReadJob reads the job on the machine of the harness.
func ReadJob() (job Job, err error) {
	b, err := os.ReadFile(JobFile)
	if err == nil {
		err = json.Unmarshal(b, &job)
	}
	if err != nil {
		return job, fmt.Errorf("read the job: %w", err)
	}
	return job, nil
}

// Nodes lists the nodes that have a machine, in the order of the machines.
func (j Job) Nodes() []cluster.NodeSpec { return j.Topology.OrDefault().Nodes() }

// An Exploration is a scenario whose faults come from outside the simulation: see package explore.
type Exploration struct {
	Workloads []string      `json:"workloads"`
	Stage     string        `json:"stage"`
	FaultsFor time.Duration `json:"faults_for"`
	Nodes     int           `json:"nodes"`             // 0 means 3
	Checkup   bool          `json:"checkup,omitempty"` // see explore.Target
	// Unpaused promises that no pause at a lock takes virtual time.
	Unpaused bool `json:"unpaused,omitempty"`
	Variant
}

// A Variant is what a cluster of an exploration has drawn. The zero value is one cluster with the
// harness's own configuration.
type Variant struct {
	Topology string   `json:"topology,omitempty"` // one of explore.Topologies, in the place of a number of nodes
	Settings []string `json:"settings,omitempty"` // of explore.Settings
	// OneDown stops a node after the faults. The others must take writes without it.
	OneDown bool `json:"one_down,omitempty"`

	// The options of the workload jetstream.

	Features []string `json:"features,omitempty"`
	Clients  int      `json:"clients,omitempty"`
	Streams  int      `json:"streams,omitempty"`
	Rate     float64  `json:"rate,omitempty"`
}

// Program is the name of a build in a world: the program's name, "@", and its digest.
func Program(b cluster.Build) string { return string(b.Kind) + "@" + b.Digest }
