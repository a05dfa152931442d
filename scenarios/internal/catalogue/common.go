// Package catalogue has the phases, bounds and claims that scenarios share. The packages below it have
// the families beside the six of package scenarios, which lists them all.
package catalogue

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// Bounds that many claims share, in seconds.
const (
	QuorumGrace     = 5.0  // a node's time to notice that it lost its quorum
	WritesReturn    = 30.0 // from a quorum's return to the next write: an election or two
	LongestSilence  = 8.0  // until a client gets an answer, be it an error
	strandedSeconds = 10   // a client without a success in the last seconds of a window is stranded
	LimitGap        = 15   // without a write, while a node lacks a resource
	SequenceGap     = 25   // the same after faults in a row: a split vote repeats an election of up to 9 s
	MinPollHz       = 10.0 // polls of a health endpoint
)

// CoreRate is the messages a second of each client of core NATS.
const CoreRate = 10

// ChartHz is for scenarios in which only the report reads the polls of the health endpoints.
const ChartHz = 3

// Bounds of builds with fast failover, in seconds. An election that waits for nats-server's own
// timeout takes 4 to 9 s.
const (
	FastKillGap    = 3.0  // without a success, after a node was killed or stopped
	FastSilenceGap = 3.8  // the same after it froze or was cut off, with [failover.Short]; see [AfterSilence]
	FastReturn     = 10.0 // as WritesReturn; most of it is for the start of a daemon on a busy machine
)

// Bound is fast for a build with fast failover, and usual for any other.
func Bound(r *engine.Run, fast, usual float64) float64 {
	if r.FastFailover() {
		return fast
	}
	return usual
}

// AfterSilence adapts a bound in seconds that holds with [failover.Short] to the setting of a run.
func AfterSilence(r *engine.Run, seconds float64) float64 {
	short := time.Duration(math.Round(seconds * float64(time.Second)))
	return float64(short+r.FailoverAfter()-failover.ShortTimeout) / float64(time.Second) // a sum of floats prints badly
}

// UnderLoad is [traffic.UnderLoad] with as much traffic as the claims need.
func UnderLoad(clients []workload.Workload, steps ...engine.Step) []engine.Step {
	return traffic.UnderLoad(clients, append(slices.Clip(steps), waitfor.Traffic())...)
}

// LastAnswers lets the answers arrive that a node sent before a fault hit it. They are no evidence
// of a failover.
func LastAnswers() engine.Step { return engine.Hold("answers in flight arrive", time.Second) }

// NoQuorum is what a node must say when it is not ready because it has no quorum.
var NoQuorum = []string{"no quorum"}

// OrdersLeader selects the node that leads the orders.
func OrdersLeader() faults.Selector { return faults.Leader(traffic.OrdersReplicas) }

// OrdersFollower selects another replica of the orders.
func OrdersFollower() faults.Selector { return faults.Follower(traffic.OrdersReplicas) }

// FaultPhase is a time in which one fault is in force. The marks NAME and NAME-end enclose it.
type FaultPhase struct {
	Name  string
	Fault faults.Constructor
	On    faults.Selector
}

// Phase returns a [FaultPhase].
func Phase(name string, fault faults.Constructor, on faults.Selector) FaultPhase {
	return FaultPhase{name, fault, on}
}

// Window is the time between the marks.
func (p FaultPhase) Window() check.Window { return engine.Window(p.Name, p.Name+"-end") }

// Steps injects the fault, does something while it is in force, heals it once the claims about
// the phase have their evidence, and waits for a steady state.
func (p FaultPhase) Steps(during ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.Inject(p.Name, p.Fault, p.On), engine.Mark(p.Name)}, during, p.end())
}

// StepsFromInjection is Steps with a window that begins before the injection. Use it for faults
// that hit at once, like a kill.
func (p FaultPhase) StepsFromInjection(during ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.Mark(p.Name), engine.Inject(p.Name, p.Fault, p.On)}, during, p.end())
}

func (p FaultPhase) end() []engine.Step {
	return []engine.Step{
		waitfor.Evidence(p.Name + "-end"), engine.Mark(p.Name + "-end"), engine.Heal(p.Name),
		engine.Converge("after " + p.Name), engine.MoreOps(traffic.OpsBetween),
	}
}

// WritesGoOn claims that publishes to the orders succeed in a window, with no gap longer than
// maxGap seconds.
func WritesGoOn(id string, w check.Window, maxGap float64, minOK int) reports.Claim {
	return engine.Claim(id, fmt.Sprintf("Writes go on: the longest time without an acknowledged publish is below %g s.",
		maxGap),
		check.Availability{Window: w, Kinds: []string{string(history.Publish)}, Targets: []string{traffic.OrdersStream},
			MaxGapSeconds: maxGap, MinOK: minOK})
}

// WritersRecover claims that every publisher and key-value client is served at the end of a window.
func WritersRecover(w check.Window) reports.Claim {
	return engine.Claim("no-client-stranded", "Every publisher and key-value client is served again.",
		check.ClientGaps{Window: w, Clients: []string{"pub", "kv"}, MinClients: traffic.Publishers + traffic.KVClients,
			EndSeconds: strandedSeconds})
}

// NeverReady claims that c.Nodes are not ready for the whole c.Window.
func NeverReady(id, text string, c check.HealthCheck) reports.Claim {
	c.Probe, c.Want, c.MinHz = "ready", check.WantNever200, MinPollHz
	return engine.Claim(id, text, c)
}
