// Package engine runs scenarios: it starts a cluster, puts traffic on it, injects faults, reads
// everything back and has the evidence judged.
//
//	steps ──> faults ──> cluster            what is done
//	  │                     │
//	  └──> workload ──> history.Recorder    what is observed
//	                        │
//	          seal ──> judge ──> report     evidence, verdict
//
// A [Scenario] is a value. Its steps come from the functions of this package ([StartAll], [Inject],
// [Converge], ...), from data ([Compile]), or are its own ([Do]). Its claims are judged from the
// recorded history, after the cluster is gone. Package traffic has the usual workloads and the
// claims about them; package enginetest checks a scenario without a cluster.
package engine

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Scenario is what is done to one cluster, and what must hold. Its nodes are n1, n2 and so on.
type Scenario struct {
	Name   string // unique; also the name of the bundle's folder
	Family string // several scenarios can be selected by their family
	Doc    string // one sentence: what is done, then what must hold

	// Steps plans the run. It is called once, before the cluster is created.
	Steps func(p *Plan) []Step
	// Finally follows once faults are healed and clients have left, also if the steps ended early.
	Finally []Step
	// Teardown follows if all steps were done, once the stores have been read. It may destroy data.
	Teardown []Step
	// Claims is called after the last step, and by steps of the catalogue that wait for evidence.
	Claims func(r *Run) []reports.Claim
	// Revision is raised when a released scenario gets steps that change its claims. The evidence records it, so that
	// the gate can still derive the claims of an older run. Steps and Claims read it from [Plan.Revision].
	Revision int

	Seconds int                  // expected duration: the longest scenarios start first
	Needs   []cluster.Capability // without these the scenario is reported as not run
	Only    cluster.Kind         // the one kind of build that it applies to; "" for all
	Nightly bool                 // it runs only when it is named, and in full runs

	// Topology is the shape of the deployment.
	Topology cluster.Topology

	// Command is what a reader types to run the same plan again; nil for [Settings.Command].
	Command func(set Settings) string

	Load Load

	Cluster Cluster

	Mode Mode

	Observe Observe
}

// Load says how much of the test machine a scenario's cluster needs.
type Load int

// Loads of a cluster.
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
	// itself adds the accounts that it can see in the steps.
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
	// HealthHz is how many times per second each health endpoint is polled. 0 means 12.
	HealthHz float64
	// Unsampled turns off the health polls and the test logins, for a scenario whose claims use neither.
	Unsampled bool
	// MinDensity is the smallest share of the usual client traffic, from 0 to 1, that is enough for the claims. It
	// matters only in the simulation, which otherwise sends a tenth to save time.
	MinDensity float64

	// PreciseConvergence polls for convergence at the full rate even in the simulation, so that the time to converge is
	// accurate to a tenth of a second.
	PreciseConvergence bool
	// ConvergeTimeout is how long [Converge] waits. If it is set, the run continues after that timeout, and also when
	// clients are no longer served, so that the data is still read back. 0 means that the run ends after one minute.
	ConvergeTimeout time.Duration
	// UnevenStream names a stream, as ACCOUNT/STREAM, whose limits let its replicas keep different messages. Its
	// replicas count as identical if they end at the same sequence.
	UnevenStream string

	// DiskFaults says that disks fail on purpose although no step injects a disk fault. The claim about the server's
	// internal assertions then allows for that.
	DiskFaults bool
	// OutsideFaults says that the caller injects faults without the engine's knowledge, as 'chaos explore' does. The
	// caller must add those faults to the history, and make the claim [NoUnplannedExit] itself.
	OutsideFaults bool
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

// Variant tells the bundle of a negative control from the others.
func (s Scenario) Variant() string {
	if s.Mode.NegativeControl {
		return string(cluster.NATSServer)
	}
	return ""
}

// DefaultKind is the kind of build that runs test by default.
const DefaultKind = cluster.Membershipd

// Plan is what is known before the first step. The same seed gives the same plan.
type Plan struct {
	Kind cluster.Kind
	Seed uint64     // the scenario's own, derived from the run's
	Rand *rand.Rand // draws victims, orders and times; only steps in sequence may use it
	Full bool       // every case instead of a sample
	RandomFaults

	Topology cluster.Topology // see [Scenario.Layout]
	Revision int              // see [Scenario.Revision]; lower than the scenario's when an older run is checked
}

// Server describes the program under test.
func (p *Plan) Server() cluster.Server { return p.Kind.Server() }

// Nodes lists the nodes that are members at the start.
func (p *Plan) Nodes() []cluster.NodeID { return p.Topology.OrDefault().Members() }

// Others lists the nodes of [Plan.Nodes] but these.
func (p *Plan) Others(ids ...cluster.NodeID) []cluster.NodeID { return except(p.Nodes(), ids) }

func except(all, ids []cluster.NodeID) []cluster.NodeID {
	return slices.DeleteFunc(all, func(id cluster.NodeID) bool { return slices.Contains(ids, id) })
}

// ShuffledNodes lists the nodes in an order that the seed chooses.
func (p *Plan) ShuffledNodes() []cluster.NodeID {
	ids := p.Nodes()
	p.Rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids
}

// Step is one action of a scenario.
type Step struct {
	Name string // shown while the step runs
	Kind StepKind
	Do   func(ctx context.Context, r *Run) error
	// What claims depend on: the fault that the step injects, "kill", and the clients that it starts.
	Fault   string
	Clients []workload.Workload

	// Spec is the step as data. Its Verb is "" for a step that [Do] has made.
	Spec StepSpec

	follows  bool          // on a time line it waits for the step before it
	accounts []string      // of its clients
	limit    time.Duration // of a wait for a condition; 0 for other steps
}

// StepKind tells apart the steps that claims refer to or count.
type StepKind string

// Kinds of steps.
const (
	KindMark     StepKind = "mark"     // see [Mark]
	KindConverge StepKind = "converge" // see [Converge]
	KindInject   StepKind = "inject"   // see [Inject]
)

// Do is a step that a scenario defines itself. An error means that the harness failed, and the
// verdict is inconclusive. Use [ClusterFailed] for an error that is the cluster's: the steps end
// there too, and the claims decide.
func Do(name string, do func(ctx context.Context, r *Run) error) Step {
	return Step{Name: name, Do: do}
}

// NewPlan derives a scenario's own seed, so that the choices of one scenario do not depend on the
// others.
func NewPlan(s Scenario, kind cluster.Kind, seed uint64, full bool, random RandomFaults) *Plan {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%s/%s/%d", s.Name, s.Variant(), seed) // a hash accepts every write
	own := h.Sum64()
	return &Plan{Kind: kind, Seed: own, Rand: rand.New(rand.NewPCG(own, seed)), Full: full, RandomFaults: random,
		Revision: s.Revision, Topology: s.Layout()}
}

// Applies returns why a scenario cannot run against this kind of build with these capabilities, or
// "".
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

// maxRandomFaults bounds RandomFaults.For.
const maxRandomFaults = 24 * time.Hour

// RandomFaults shapes the plan of a scenario that draws its faults from the seed. Other scenarios
// ignore it.
type RandomFaults struct {
	For             time.Duration `json:"for,omitempty"` // about how long faults are injected; 0 means a minute
	AllowQuorumLoss bool          `json:"allow_quorum_loss,omitempty"`
	OnlyFaults      []int         `json:"only_faults,omitempty"` // their numbers in the plan, from 1; empty for all
}

// Check validates the settings.
func (f RandomFaults) Check() error {
	if f.For < 0 || f.For > maxRandomFaults {
		return fmt.Errorf("the duration %v is out of range: it must be from 0 to %v", f.For, maxRandomFaults)
	}
	for _, n := range f.OnlyFaults {
		if n < 1 {
			return fmt.Errorf("there is no fault %d: faults are numbered from 1", n)
		}
	}
	return nil
}

// Flags are the variables of make that repeat the plan, each after a space.
func (f RandomFaults) Flags() string {
	var b strings.Builder
	if f.For > 0 {
		fmt.Fprintf(&b, " FOR=%v", f.For)
	}
	if f.AllowQuorumLoss {
		b.WriteString(" ALLOW_QUORUM_LOSS=1")
	}
	if len(f.OnlyFaults) > 0 {
		var ns []string
		for _, n := range f.OnlyFaults {
			ns = append(ns, strconv.Itoa(n))
		}
		b.WriteString(" ONLY_FAULTS=" + strings.Join(ns, ","))
	}
	return b.String()
}
