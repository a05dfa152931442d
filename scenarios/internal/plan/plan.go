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
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Format names the layout of a plan in JSON.
const Format = "unibus-plan/1"

// Plan is a run. Only Name, Topology and Workloads are required.
type Plan struct {
	Format  string  `json:"format"`
	Name    string  `json:"name"`
	Family  string  `json:"family,omitempty"`  // "" is "experiment"
	Doc     string  `json:"doc,omitempty"`     // one sentence; "" is made from the topology and the steps
	Command string  `json:"command,omitempty"` // that runs it again, without --seed; "" for none
	Seed    *uint64 `json:"seed,omitempty"`    // nil leaves it to the run

	// Server is what nodes without a build of their own run: "membershipd", or a release, a commit, a
	// program or a source folder of nats-server. "" is the build under test, whatever its kind.
	Server   string                `json:"server,omitempty"`
	Kind     cluster.Kind          `json:"kind,omitempty"`   // "" if Server tells it
	Mutant   string                `json:"mutant,omitempty"` // a seeded bug of membershipd
	Sync     string                `json:"sync,omitempty"`   // see [engine.Scenario]
	Topology cluster.Topology      `json:"topology"`
	Config   *cluster.ServerConfig `json:"config,omitempty"` // a user's own; it may contain secrets
	// Settings are merged into the configuration of plain nats-server. Printed plans show them.
	Settings cluster.Settings `json:"settings,omitempty"`
	// FileSystem decides what a power failure takes.
	FileSystem cluster.FileSystem `json:"file_system,omitempty"`
	// FailoverAfter is membershipd's --failover-after; 0 leaves the default.
	FailoverAfter faults.Duration `json:"failover_after,omitempty"`

	Objects   []workload.Object `json:"objects,omitempty"` // streams and consumers to create
	Workloads []load.Spec       `json:"workloads"`
	Steps     []engine.StepSpec `json:"steps"`
	Random    *Random           `json:"random,omitempty"`
	// Script takes the place of objects, workloads and steps.
	Script *script.Script `json:"script,omitempty"`
	// FaultsFirst begins the steps at the first start: no cluster has formed, and no client runs.
	FaultsFirst bool   `json:"faults_first,omitempty"`
	Checks      Checks `json:"checks,omitzero"`

	// LeftOut are sentences about parts of the user's input that the run does not apply. The verdict
	// names them as not examined.
	LeftOut []string `json:"left_out,omitempty"`
	// Withheld names what a printed plan lacks, such as a configuration with secrets. Such a plan can
	// be read, but not run.
	Withheld []string `json:"withheld,omitempty"`

	App *app.Config `json:"app,omitempty"` // the user's own programs; nil for none
	// LacksApp makes a run inconclusive at best: the user's file has an application that it cannot start.
	LacksApp bool `json:"lacks_app,omitempty"`
}

// Random is steps that the seed draws. They follow the others.
type Random struct {
	For   faults.Duration `json:"for"`             // about how long they go on
	Verbs []string        `json:"verbs,omitempty"` // nil for kill, stop, pause and restart
}

// Checks are bounds. A zero value means the default.
type Checks struct {
	AllowLoss       bool            `json:"allow_loss,omitempty"`
	LongestWriteGap faults.Duration `json:"longest_write_gap,omitempty"`
	Recovery        faults.Duration `json:"recovery,omitempty"`
	FailedPublishes *int            `json:"failed_publishes,omitempty"` // nil counts them without a bound
	CopiesComplete  []string        `json:"copies_complete,omitempty"`  // mirrors and streams with sources

	LongestDeliveryGap faults.Duration `json:"longest_delivery_gap,omitempty"` // 0 measures it without a bound
	Unjudged           []string        `json:"unjudged,omitempty"`             // objects whose losses need not show
}
