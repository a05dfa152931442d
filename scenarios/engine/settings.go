package engine

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/cluster"
)

// Settings is what all scenarios of a run share.
type Settings struct {
	Backend    cluster.Backend
	Build      cluster.Build            // under test
	NATSServer cluster.Build            // plain nats-server of the embedded version, for negative controls
	Builds     map[string]cluster.Build // by the names in [Cluster.Builds]

	RunID  string
	OutDir string // each scenario writes its bundle to a folder in it
	Source string // the clone of this project, for scenarios that test its scripts; "" for a release
	Seed   uint64
	Full   bool // every case instead of a sample
	Random RandomFaults

	Previous   map[cluster.Kind]cluster.Build // what upgrades start from, by the kind that is upgraded
	NoPrevious string                         // why a kind is missing in Previous
	// Hosts opens a backend whose nodes are hosts with systemd. It is nil without a container engine.
	// Its error is the reason why a scenario that needs hosts was not run.
	Hosts func(context.Context) (cluster.Backend, error)

	Sync      string // nats-server's sync_interval; "" means always
	PlainText bool   // no TLS, for old releases and for speed; see [Cluster.TLS]
	// FullHealth is that of [cluster.Spec].
	FullHealth bool
	// Density is the share of the usual operations and health polls that the run does; 0 means all.
	// Claims demand as much less.
	Density float64
	Limits  faults.Limits // on the time that faults take; the zero value means the defaults
	// Prepared is a cluster for a scenario with the same [Preparation]; nil for a new one.
	Prepared *Prepared

	Plan     reports.Plan // of the whole run; the zero value for a scenario on its own
	Harness  reports.Build
	Env      reports.Environment
	Log      *slog.Logger
	Progress func(Progress) // nil for none; called from one goroutine at a time

	FileSystem cluster.FileSystem // of scenarios with PowerFS
	Repeats    string             // see [reports.Evidence]
}

// Command is what a reader types to run a scenario with the same plan. Only a clone has make.
func (set Settings) Command(scenario string) string {
	c := fmt.Sprintf("make chaos SCENARIO=%s SEED=%d", scenario, set.Seed)
	sut, full, backend, previous := " SUT=", " FULL=1", " BACKEND=", " PREVIOUS="
	if set.Source == "" || set.Build.Race || set.FileSystem != "" {
		c = fmt.Sprintf("chaos run %s --seed %d", scenario, set.Seed)
		sut, full, backend, previous = " --sut ", " --full", " --backend ", " --previous "
	} else if server := set.Build.ServerForMake(); server != "" {
		c += " NATS=" + server
		set.Build.Selected = false // SUT need not repeat it
	}
	if name := set.Build.Name(); name != string(DefaultKind) {
		c += sut + name
	}
	if from := set.Previous[set.Build.Kind].Source; filepath.IsAbs(from) {
		c += previous + from
	}
	if set.Build.Race {
		c += " --race"
	}
	if set.FileSystem != "" {
		c += " --file-system " + string(set.FileSystem)
	}
	if set.Full {
		c += full
	}
	if set.Env.Backend != "" {
		c += backend + set.Env.Backend
	}
	return c
}

// withHosts replaces the backend for a scenario that needs hosts. The caller calls done when the
// cluster is gone.
func (set Settings) withHosts(ctx context.Context, s Scenario) (_ Settings, done func(), missing string) {
	done = func() {}
	switch {
	case !s.Mode.SystemdHosts || s.Applies(set.Build.Kind, cluster.Capabilities{}) != "":
		return set, done, ""
	case set.Hosts == nil:
		return set, done, "needs hosts with systemd, which run in containers: no container engine is available"
	}
	b, err := set.Hosts(ctx)
	if err != nil {
		return set, done, err.Error()
	}
	set.Backend = b
	return set, func() { _ = b.Close() }, "" // nothing is left to release: the cluster is gone
}
