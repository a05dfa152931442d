// Package suite has the scenarios as Ginkgo specs: a file for each of the six founding promises, and one
// for the rest of the catalogue.
//
//	go tool ginkgo --label-filter=quorum-loss ./scenarios/suite
//
// The chaos command prepares a [Config], starts the suite and reads what it writes. Without one the
// suite builds what its specs need.
package suite

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// Environment variables that the command sets for the suite's processes.
const (
	ConfigEnv   = "UNIBUS_CHAOS_CONFIG"   // path of the Config, as JSON
	ProgressEnv = "UNIBUS_CHAOS_PROGRESS" // path of a Unix socket for progress, as JSON lines
)

// Config is one run of the harness. Binaries are built and images exist.
type Config struct {
	RunID     string              `json:"run_id"`
	Seed      uint64              `json:"seed"`
	Full      bool                `json:"full"`
	Random    engine.RandomFaults `json:"random"`
	Scenarios []string            `json:"scenarios"` // names, in the order in which they start
	OutDir    string              `json:"out_dir"`   // absolute
	Source    string              `json:"source"`    // absolute path of the clone; "" for a release
	Backend   string              `json:"backend"`   // "docker" or "process"
	Sync      string              `json:"sync,omitempty"`

	Build      Binary   `json:"build"`
	NATSServer Binary   `json:"nats_server"`           // for negative controls
	Previous   []Binary `json:"previous,omitempty"`    // what upgrades start from, at most one of each kind
	NoPrevious string   `json:"no_previous,omitempty"` // why one is missing

	Builds map[string]Binary `json:"builds,omitempty"` // by the names in engine.Cluster.Builds

	Agent   string `json:"agent"`              // path of the static faultd
	Pause   string `json:"pause"`              // path of the program of pause containers
	PowerFS string `json:"power_fs,omitempty"` // path of powerfs; "" where it cannot run

	Harness reports.Build       `json:"harness"`
	Plan    reports.Plan        `json:"plan"`
	Env     reports.Environment `json:"environment"`

	FileSystem cluster.FileSystem `json:"file_system,omitempty"`
	// OnProcesses are the scenarios that run on child processes, because the backend cannot play them here.
	OnProcesses []string `json:"on_processes,omitempty"`
}

// Binary is a cluster.Build with its path, which proofs leave out.
type Binary struct {
	cluster.Build
	File string `json:"file"`
}

// Resolve returns the build with its path.
func (b Binary) Resolve() cluster.Build {
	build := b.Build
	build.Path = b.File
	return build
}

// ReadConfig reads the file that ConfigEnv names. ok is false if it names none.
func ReadConfig() (c Config, ok bool, err error) {
	path := os.Getenv(ConfigEnv)
	if path == "" {
		return Config{}, false, nil
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return Config{}, true, fmt.Errorf("read the run's configuration: %w", err)
	}
	if err := json.Unmarshal(b, &c); err != nil {
		return Config{}, true, fmt.Errorf("read the run's configuration: %w", err)
	}
	return c, true, nil
}
