// Package plan has a run as one value that can be written as JSON. Front ends make a plan, and
// package engine runs it.
//
//	catalogue   chaos.yaml   natstest   planner   finding
//	    └───────────┴───────────┼──────────┴─────────┘
//	          plan = topology + workloads + steps + seed
//	                            │
//	                         engine ──> history ──> checkers ──> report
package plan

import (
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Format names the layout of a plan in JSON.
const Format = "unibus-plan/1"

// Plan is a run.
type Plan struct {
	Format string `json:"format"`
	Name   string `json:"name"`
	Seed   uint64 `json:"seed,omitempty"`

	Topology cluster.Topology      `json:"topology"`
	Config   *cluster.ServerConfig `json:"config,omitempty"` // a user's own; it may contain secrets

	Objects   []workload.Object `json:"objects,omitempty"` // streams and consumers to create
	Workloads []load.Spec       `json:"workloads"`
	Steps     []engine.StepSpec `json:"steps"`
	Checks    Checks            `json:"checks,omitzero"`
}

// Checks are bounds. A zero value means the default.
type Checks struct {
	AllowLoss       bool            `json:"allow_loss,omitempty"`
	LongestWriteGap faults.Duration `json:"longest_write_gap,omitempty"`
	Recovery        faults.Duration `json:"recovery,omitempty"`
	FailedPublishes *int            `json:"failed_publishes,omitempty"` // nil counts them without a bound
	CopiesComplete  []string        `json:"copies_complete,omitempty"`  // mirrors and streams with sources
}
