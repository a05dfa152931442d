package explore

import (
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// ScenarioName is the scenario that the harness runs while an explorer injects the faults.
const ScenarioName = guest.ScenarioName

// Stages in the life of a cluster at which the faults begin.
const (
	FirstStart = guest.StageFirstStart // the nodes have empty disks; the clients come after the faults
	Running    = guest.StageRunning    // the clients have just begun
	// Restarted is after some traffic and a clean stop, which compacts the Raft logs. A complete log
	// repairs much that goes wrong in a stream's files.
	Restarted = guest.StageRestarted
	// Lagging is when a node returns that was down while the others went on and compacted their Raft
	// logs. It must catch up from snapshots.
	Lagging = guest.StageLagging
)

// Stages lists the stages.
func Stages() []string { return []string{FirstStart, Running, Restarted, Lagging} }

// Workloads names those that a kind of build can have. The optional ones run only when they are named.
func Workloads(kind cluster.Kind) (usual, optional []string) { return load.Names(kind) }

// Topologies names those that clusters draw, the smallest first.
func Topologies() (names []string) {
	for _, t := range variant.Topologies() {
		names = append(names, t.Name)
	}
	return names
}

// Settings names the changes to the configuration of plain nats-server that clusters draw.
func Settings() (names []string) {
	for _, s := range variant.Settings() {
		names = append(names, s.Name)
	}
	return names
}

// Scenario puts some workloads on a cluster, and waits while faults are injected.
func Scenario(x simulated.Exploration) engine.Scenario { return guest.Scenario(x) }

// Experiment is the same with a user's cluster, streams, test clients and applications. The faults of
// the file are not used.
func Experiment(f *experiment.File, x simulated.Exploration) engine.Scenario {
	return OfPlan(f.Plan(), x)
}

// OfPlan is [Experiment] for the plan of a file.
func OfPlan(p plan.Plan, x simulated.Exploration) engine.Scenario { return guest.ScenarioOfPlan(p, x) }
