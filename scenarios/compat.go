package scenarios

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Scenario has moved.
//
// Deprecated: use [engine.Scenario].
type Scenario = engine.Scenario

// Settings has moved.
//
// Deprecated: use [engine.Settings].
type Settings = engine.Settings

// Plan has moved.
//
// Deprecated: use [engine.Plan].
type Plan = engine.Plan

// Run has moved.
//
// Deprecated: use [engine.Run].
type Run = engine.Run

// Step has moved.
//
// Deprecated: use [engine.Step].
type Step = engine.Step

// Progress has moved.
//
// Deprecated: use [engine.Progress].
type Progress = engine.Progress

// DefaultKind has moved.
//
// Deprecated: use [engine.DefaultKind].
const DefaultKind = engine.DefaultKind

// Nemesis was renamed.
//
// Deprecated: use [engine.RandomFaults].
type Nemesis = engine.RandomFaults

// Execute has moved.
//
// Deprecated: use [engine.Execute].
func Execute(ctx context.Context, s Scenario, set Settings) (reports.Proof, string, error) {
	return engine.Execute(ctx, s, set)
}

// NewPlan has moved.
//
// Deprecated: use [engine.NewPlan].
func NewPlan(s Scenario, kind cluster.Kind, seed uint64, full bool, n Nemesis) *Plan {
	return engine.NewPlan(s, kind, seed, full, n)
}

// UnderFaults returns steps that run the given fault steps while clients use the cluster. The marks "faults" and
// "faults-end" enclose the faults and the recovery period after them, within which every client must be served
// again.
func UnderFaults(clients []workload.Workload, faults ...engine.Step) []engine.Step {
	return traffic.UnderLoad(clients, slices.Concat([]engine.Step{engine.Mark("faults")}, faults, []engine.Step{
		engine.Converge("after the last fault"), engine.MoreOps(traffic.OpsBetween),
		engine.Hold("every client recovers", (catalogue.MaxMultiFaultGap+1)*time.Second), engine.Mark("faults-end"),
	})...)
}
