package scenarios

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/hold"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// Bounds that many claims share, in seconds.
const (
	quorumGrace     = 5.0  // a node's time to notice that it lost its quorum
	writesReturn    = 30.0 // from a quorum's return to the next write: an election or two
	longestSilence  = 8.0  // until a client gets an answer, be it an error
	strandedSeconds = 10   // a client without a success in the last seconds of a window is stranded
	minPollHz       = 10.0 // polls of a health endpoint
)

// chartHz is for scenarios in which only the report reads the polls of the health endpoints.
const chartHz = 3

// Bounds of builds with fast failover, in seconds. An election that waits for nats-server's own
// timeout takes 4 to 9 s.
const (
	fastKillGap    = 3.0  // without a success, after a node was killed or stopped
	fastSilenceGap = 3.8  // the same after it froze or was cut off
	fastReturn     = 10.0 // as writesReturn; most of it is for the start of a daemon on a busy machine
)

// bound is fast for a build with fast failover, and usual for any other.
func bound(r *engine.Run, fast, usual float64) float64 {
	if r.FastFailover() {
		return fast
	}
	return usual
}

// underLoad is [traffic.UnderLoad] with as much traffic as the claims need.
func underLoad(clients []workload.Workload, steps ...engine.Step) []engine.Step {
	return traffic.UnderLoad(clients, append(slices.Clip(steps), hold.Traffic())...)
}

// lastAnswers lets the answers arrive that a node sent before a fault hit it. They are no evidence
// of a failover.
func lastAnswers() engine.Step { return engine.Hold("answers in flight arrive", time.Second) }

// noQuorum is what a node must say when it is not ready because it has no quorum.
var noQuorum = []string{"no quorum"}

func ordersLeader() faults.Selector   { return faults.Leader(traffic.OrdersReplicas) }
func ordersFollower() faults.Selector { return faults.Follower(traffic.OrdersReplicas) }

// faultPhase is a time in which one fault is in force. The marks NAME and NAME-end enclose it.
type faultPhase struct {
	name  string
	fault faults.Constructor
	on    faults.Selector
}

func (p faultPhase) window() check.Window { return engine.Window(p.name, p.name+"-end") }

// steps injects the fault, does something while it is in force, heals it once the claims about
// the phase have their evidence, and waits for a steady state.
func (p faultPhase) steps(during ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.Inject(p.name, p.fault, p.on), engine.Mark(p.name)}, during, p.end())
}

// stepsFromInjection is steps with a window that begins before the injection. Use it for faults
// that hit at once, like a kill.
func (p faultPhase) stepsFromInjection(during ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.Mark(p.name), engine.Inject(p.name, p.fault, p.on)}, during, p.end())
}

func (p faultPhase) end() []engine.Step {
	return []engine.Step{
		hold.Evidence(p.name + "-end"), engine.Mark(p.name + "-end"), engine.Heal(p.name),
		engine.Converge("after " + p.name), engine.MoreOps(traffic.OpsBetween),
	}
}

// writesGoOn claims that publishes to the orders succeed in a window, with no gap longer than
// maxGap seconds.
func writesGoOn(id string, w check.Window, maxGap float64, minOK int) reports.Claim {
	return engine.Claim(id, fmt.Sprintf("Writes go on: the longest time without an acknowledged publish is below %g s.",
		maxGap),
		check.Availability{Window: w, Kinds: []string{string(history.Publish)}, Targets: []string{traffic.OrdersStream},
			MaxGapSeconds: maxGap, MinOK: minOK})
}

// writersRecover claims that every publisher and key-value client is served at the end of a window.
func writersRecover(w check.Window) reports.Claim {
	return engine.Claim("no-client-stranded", "Every publisher and key-value client is served again.",
		check.ClientGaps{Window: w, Clients: []string{"pub", "kv"}, MinClients: traffic.Publishers + traffic.KVClients,
			EndSeconds: strandedSeconds})
}

// neverReady claims that c.Nodes are not ready for the whole c.Window.
func neverReady(id, text string, c check.HealthCheck) reports.Claim {
	c.Probe, c.Want, c.MinHz = "ready", check.WantNever200, minPollHz
	return engine.Claim(id, text, c)
}
