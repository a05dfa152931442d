package scenarios

import (
	"context"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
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
