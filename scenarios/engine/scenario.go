// Package engine runs scenarios: it starts a cluster, puts traffic on it, injects faults, reads all data back and has
// the recorded history checked.
//
//	steps ──> faults ──> cluster            what is done
//	  │                     │
//	  └──> workload ──> history.Recorder    what is observed
//	                        │
//	         store ──> check ──> report     evidence, verdict
//
// Start with [Scenario]. Its steps come from this package's functions ([StartAll], [Inject], [Converge] and so on),
// from step descriptions that can be stored ([Compile]), or from the scenario's own code ([Do]). Package traffic has
// the usual workloads and the claims about them. Package enginetest checks a scenario without a cluster.
package engine

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/sut/cluster"
)

// A Scenario is one test of a cluster. Its steps act on the cluster: they start nodes and clients, inject faults and
// wait. Meanwhile the engine records a history of every client operation, health poll and fault. Its claims are
// statements such as "no acknowledged write is lost", which are checked against that history after the cluster is
// gone. The history and the verdicts are stored in a folder, the run's bundle.
//
// The cluster runs the build under test, which is either plain nats-server or membershipd, a daemon that embeds
// nats-server. A backend provides the nodes, as processes, containers or simulated machines. The user chooses both for
// all scenarios at once, in [Settings].
//
// Name, Family, Doc, Seconds, Needs, Steps and Claims are required. The zero values of the other fields describe an
// ordinary test of three nodes, named n1, n2 and n3.
type Scenario struct {
	Name   string // unique; selects the scenario on the command line, and names its bundle
	Family string // selects related scenarios together
	Doc    string // one sentence: what is done, and then what must hold

	// Steps returns the steps to run, in order. It is called before the cluster exists, and must take every random
	// choice from p.Rand, so that a seed repeats the run.
	Steps func(p *Plan) []Step
	// Finally runs after the faults have ended and the clients have stopped, even if the steps ended early.
	Finally []Step
	// Teardown runs last, and only if all steps ran. The nodes' stores have been read by then, so it may destroy data.
	Teardown []Step
	// Claims returns the claims to check. It is called after Steps, and may be called many times: by steps that wait
	// for evidence, at the end of the run, and by the deploy gate when it checks a stored bundle.
	Claims func(r *Run) []reports.Claim
	// Revision must be raised when the claims change after a release of unibus has included them. Each bundle records
	// it. Steps and Claims read it from [Plan.Revision], so that they can still derive the claims of an older bundle.
	Revision int
	// Command returns the command line that reports show for repeating the run. nil means [Settings.Command].
	Command func(set Settings) string

	Seconds int                  // the expected duration, by which the longest scenarios are started first
	Load    Load                 // decides how many other scenarios may run in parallel
	Nightly bool                 // the scenario runs only if the user names it, or passes --full
	Needs   []cluster.Capability // on a backend that lacks one, the scenario is reported as not run
	Only    cluster.Kind         // restricts the scenario to membershipd or to nats-server; "" for both

	// Topology lists the nodes, and the clusters that they form. For example, cluster.Single(5, 1) is one cluster of
	// five members and a spare node that can join later. The zero value is one cluster of three.
	Topology cluster.Topology
	Cluster  Cluster // how the nodes are configured
	Mode     Mode    // whether the scenario tests something other than a cluster of the build under test
	Observe  Observe // how the engine watches the run, and what it accepts as normal
}

// Load says how much of the test machine a scenario's cluster needs.
type Load int

// The runner uses these values to decide which scenarios may run at the same time.
const (
	Normal    Load = iota // it shares the machine with as many clusters as the CPUs allow
	Light                 // it takes few writes for most of the run, so more clusters fit beside it
	Exclusive             // no other cluster may run, because it needs the whole machine or measures performance
)

// Cluster is the configuration of a scenario's nodes. The zero value is the harness's default configuration.
type Cluster struct {
	// Sync is JetStream's sync_interval, such as "always" or "2m". "" leaves the choice to [Settings.Sync].
	Sync string
	// TLS encrypts client and route connections even if [Settings.PlainText] is set.
	TLS bool
	// Accounts names the NATS accounts in which the harness needs a user, besides the default account. The engine
	// itself adds the accounts that the steps' workloads and faults name.
	Accounts []string
	// Builds names the other builds that steps switch nodes to, such as "v2.14.3". They are built before the run.
	Builds []string

	// PowerFS puts the nodes' data on the harness's own file system, which can fail and can lose unsynced data as in a
	// power failure.
	PowerFS bool
	// FileSystem is the real file system that PowerFS imitates. "" leaves the choice to [Settings.FileSystem].
	FileSystem cluster.FileSystem

	// The following fields apply to plain nats-server.

	// Config replaces the harness's configuration with a user's own.
	Config *cluster.ServerConfig
	// ServerSettings are merged into the configuration. The harness gets a user in each account that they add.
	ServerSettings cluster.Settings

	// The following fields apply to membershipd.

	// Replicas is the initial replica count of the buckets in which membershipd keeps its users and settings. 0 means 3.
	Replicas int
	// FailoverAfter is how long a leader may be silent before it is replaced. 0 keeps the run's setting.
	FailoverAfter time.Duration
	// FirstAdmins names the administrators that the nodes create on the cluster's first start. Their public keys are
	// in [Run.AdminKeys].
	FirstAdmins []string
	// Websocket opens a WebSocket port on each node.
	Websocket bool
	// Flags are added to each node's command line, as alternating names and values.
	Flags []string
	// SecondSite makes the topology's spare nodes a separate cluster, which connects to the members as leaf nodes and
	// can mirror their streams. It logs in with [Run.SiteKey].
	SecondSite bool
}

// Mode marks a scenario that does not simply run the build under test on the chosen backend.
type Mode struct {
	// NegativeControl runs plain nats-server instead, at the version that membershipd embeds. Such a scenario has a
	// claim that must fail, which shows that the checker detects the problem that membershipd solves.
	NegativeControl bool
	// FromPreviousBuild starts the nodes with [Settings.Previous], so that the steps can upgrade them.
	FromPreviousBuild bool
	// SystemdHosts replaces the nodes with empty hosts that run systemd, on which the steps install the daemon.
	SystemdHosts bool
	// NoCluster creates no nodes, because the steps check the build in another way, such as by running its Go tests.
	// Run.Cluster and Run.Env are nil.
	NoCluster bool
	// MeasuresCost says that the steps compare the build's resource use with that of [Settings.Previous]. That needs
	// real processes, so the scenario does not run in the simulation.
	MeasuresCost bool
}

// Observe adjusts how the engine watches a run. The cluster has converged when all nodes are ready, and all replicas
// are current and identical; the step [Converge] waits for that.
type Observe struct {
	// HealthHz is how many times per second each node's endpoint "ready" is polled. 0 means 12.
	HealthHz float64
	// ChecksProbe reports whether a claim checks a node's endpoint "live" or "traffic", which is then polled at HealthHz
	// too. Otherwise only the report shows that endpoint, and [ChartHz] is enough. ChecksProbe may be nil.
	ChecksProbe func(node cluster.NodeID, probe string) bool
	// Unsampled turns off the health polls and the periodic login attempts, for a scenario whose claims use neither.
	Unsampled bool
	// MinDensity is the smallest share of the usual client traffic, from 0 to 1, that is enough for the claims. It
	// matters only in the simulation, which otherwise sends a tenth to save time.
	MinDensity float64

	// PreciseConvergence polls for convergence at the full rate even in the simulation, so that the time to converge is
	// accurate to a tenth of a second.
	PreciseConvergence bool
	// ConvergeTimeout is how long [Converge] waits. With 0 it waits one minute, and a cluster that does not converge
	// or stops serving its clients ends the run. With any other value the run continues, so that the data is read back.
	ConvergeTimeout time.Duration
	// UnevenStream names a stream, as ACCOUNT/STREAM, whose limits let its replicas keep different messages. Its
	// replicas count as identical if they end at the same sequence.
	UnevenStream string

	// DiskFaults says that disks fail on purpose although no step injects a disk fault. The engine adds a claim to
	// every scenario that nats-server logs no failed assertion, and that claim then allows for disk errors.
	DiskFaults bool
	// OutsideFaults says that the program that runs the scenario injects faults without the engine's knowledge. That
	// program must add those faults to the history, and make the claim [NoUnplannedExit] itself.
	OutsideFaults bool
	// RecordsAllFaults says that the history shows everything that disturbs the cluster, as a fault, an operator action
	// or a node event. The engine then claims that the cluster answers, and resets no replica, at all other times.
	RecordsAllFaults bool
	// Slowed is the exception to RecordsAllFaults: a phase in which the nodes may be slow without a recorded fault.
	Slowed check.SlowedPhase
	// Scripted says that the clients play a script, in which a single request without an answer is a failure.
	Scripted bool
	// KillAtEnd ends the run with SIGKILL. Otherwise the nodes get SIGTERM, and the run fails unless they stop.
	KillAtEnd bool
}

// Layout returns the topology that the scenario's nodes really have. It applies the default of three nodes, and
// [Cluster.SecondSite].
func (s Scenario) Layout() cluster.Topology {
	if s.Cluster.SecondSite {
		return s.Topology.WithSecondSite()
	}
	return s.Topology.OrDefault()
}

// Variant returns "nats-server" for a negative control, and otherwise "". Bundles record it, so that a negative
// control is not taken as evidence about the build under test.
func (s Scenario) Variant() string {
	if s.Mode.NegativeControl {
		return string(cluster.NATSServer)
	}
	return ""
}

// Applies returns "" if the scenario can run against this kind of build on a backend with these capabilities.
// Otherwise it returns the reason why not.
func (s Scenario) Applies(kind cluster.Kind, have cluster.Capabilities) string {
	if s.Mode.NegativeControl {
		kind = cluster.NATSServer
	}
	if s.Only != "" && s.Only != kind {
		return fmt.Sprintf("the scenario tests %s, not %s", s.Only, kind)
	}
	for _, c := range s.Needs {
		if why := have.Missing(c); why != "" {
			return fmt.Sprintf("needs %s: %s", c, why)
		}
	}
	return ""
}
