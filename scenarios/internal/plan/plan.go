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

// Format identifies the version of a plan's JSON encoding.
const Format = "unibus-plan/1"

// A Plan describes one chaos test run as data: the cluster, the test clients (Workloads), the faults (Steps), and the
// thresholds for its claims, which are the properties checked afterwards. Only Name, Topology and either Workloads or
// Script are required.
type Plan struct {
	Format  string  `json:"format"`
	Name    string  `json:"name"`
	Family  string  `json:"family,omitempty"`  // defaults to "experiment"
	Doc     string  `json:"doc,omitempty"`     // one sentence; defaults to a summary of topology and steps
	Command string  `json:"command,omitempty"` // reruns the plan, without --seed; may be empty
	Seed    *uint64 `json:"seed,omitempty"`    // if nil, the run chooses the seed

	// Server is the build for nodes that do not name their own: "membershipd", or a release, commit, executable or
	// source folder of nats-server. If Server is empty, nodes run the build under test, whatever its kind.
	Server   string                `json:"server,omitempty"`
	Kind     cluster.Kind          `json:"kind,omitempty"`   // overrides the kind that Server implies
	Mutant   string                `json:"mutant,omitempty"` // a deliberate bug to build into membershipd
	Sync     string                `json:"sync,omitempty"`   // the servers' sync interval; see [engine.Scenario]
	Topology cluster.Topology      `json:"topology"`
	Config   *cluster.ServerConfig `json:"config,omitempty"` // the user's configuration; may contain secrets
	// Settings are merged into the configuration of plain nats-server. Unlike Config, they appear in printed plans.
	Settings cluster.Settings `json:"settings,omitempty"`
	// FileSystem determines which data a power failure loses.
	FileSystem cluster.FileSystem `json:"file_system,omitempty"`
	// FailoverAfter is membershipd's --failover-after; 0 leaves the default.
	FailoverAfter faults.Duration `json:"failover_after,omitempty"`

	Objects   []workload.Object `json:"objects,omitempty"` // streams and consumers to create
	Workloads []load.Spec       `json:"workloads"`
	Steps     []engine.StepSpec `json:"steps"`
	Random    *Random           `json:"random,omitempty"`
	// Script, if set, replaces Objects, Workloads, Steps and all Checks but AllowLoss.
	Script *script.Script `json:"script,omitempty"`
	// FaultsFirst runs the steps right after the nodes first start, before the cluster has formed and before any client
	// runs.
	FaultsFirst bool   `json:"faults_first,omitempty"`
	Checks      Checks `json:"checks,omitzero"`
	// NeedsFault is true if the user's file has no fault, and would test nothing without one. The run is then
	// inconclusive at best. An exploration is not affected, because it injects its own faults.
	NeedsFault bool `json:"needs_fault,omitempty"`

	// LeftOut has a sentence for each part of the user's input that the run does not apply. The report lists these
	// parts as not checked.
	LeftOut []string `json:"left_out,omitempty"`
	// RedactedParts names the parts that were omitted when the plan was printed, such as a configuration with secrets. A
	// plan with withheld parts can be read but not run.
	RedactedParts []string `json:"withheld,omitempty"`

	App *app.Config `json:"app,omitempty"` // the user's application under test, or nil
	// LacksApp is true if the user's file has an application that this run cannot start. The run is then inconclusive
	// at best.
	LacksApp bool `json:"lacks_app,omitempty"`
}

// Random asks for steps that are picked at random from the run's seed. They run after [Plan.Steps].
type Random struct {
	For   faults.Duration `json:"for"`             // the approximate total duration
	Verbs []string        `json:"verbs,omitempty"` // defaults to kill, stop, pause and restart
}

// Checks holds the thresholds and options of the plan's claims. A zero value selects the default.
type Checks struct {
	AllowLoss       bool            `json:"allow_loss,omitempty"`
	LongestWriteGap faults.Duration `json:"longest_write_gap,omitempty"`
	Recovery        faults.Duration `json:"recovery,omitempty"`
	FailedPublishes *int            `json:"failed_publishes,omitempty"` // if nil, they are counted but not limited
	CopiesComplete  []string        `json:"copies_complete,omitempty"`  // mirrors and streams with sources

	LongestDeliveryGap faults.Duration `json:"longest_delivery_gap,omitempty"` // if 0, it is measured but not limited
	// MayBeUnchecked names the streams, buckets and consumers in which a loss may go unnoticed without making the run
	// inconclusive.
	MayBeUnchecked []string `json:"unjudged,omitempty"`
}
